//! Sends requests over a channel, with the token of a login.

use std::marker::PhantomData;
use std::sync::{Arc, PoisonError, RwLock};

use tonic::client::Grpc;
use tonic::codec::{BufferSettings, Codec};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::{self, StreamExt};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};
use userfile::Secret;

use crate::{
    AuthenticateRequest, Call, SnapshotRequest, SnapshotResponse, WatchCreateRequest, WatchRequest,
    WatchResponse,
};

/// A client of one server. Cheap to clone; clones share the login.
#[derive(Clone, Debug)]
pub struct Client {
    grpc: Grpc<Channel>,
    login: Arc<RwLock<Option<Arc<Login>>>>,
}

/// Who is logged in, and the token that proves it to the server. The server forgets tokens after some minutes.
#[derive(Debug)]
struct Login {
    user: String,
    password: Secret,
    token: MetadataValue<Ascii>,
}

impl Client {
    /// A client that is not logged in.
    pub fn new(channel: Channel) -> Self {
        Self { grpc: Grpc::new(channel), login: Arc::default() }
    }

    /// A client with the same login that accepts responses of up to `bytes`, instead of 4 MiB.
    #[must_use]
    pub fn with_response_limit(&self, bytes: usize) -> Self {
        let grpc = self.grpc.clone().max_decoding_message_size(bytes);
        Self { grpc, login: Arc::clone(&self.login) }
    }

    /// Logs in. From then on each request carries the token, which is renewed when the server has forgotten it.
    pub async fn log_in(&self, user: &str, password: &Secret) -> Result<(), Status> {
        let request =
            AuthenticateRequest { name: user.to_owned(), password: password.reveal().to_owned() };
        let response = self.send(request, None).await?;
        let mut token: MetadataValue<Ascii> = response
            .token
            .parse()
            .map_err(|_| Status::internal("the server's token cannot be sent in a header"))?;
        token.set_sensitive(true);
        let login = Login { user: user.to_owned(), password: password.clone(), token };
        *self.login.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(login));
        Ok(())
    }

    /// Sends a request and waits for its answer.
    pub async fn call<C: Call>(&self, request: C) -> Result<C::Response, Status> {
        let Some(login) = self.login() else { return self.send(request, None).await };
        match self.send(request.clone(), Some(&login)).await {
            Err(status) if status.code() == Code::Unauthenticated => {
                self.log_in(&login.user, &login.password).await?;
                self.send(request, self.login().as_deref()).await
            }
            answer => answer,
        }
    }

    /// Asks for a snapshot. The server's refusal may come as the stream's first message.
    pub async fn snapshot(&self) -> Result<Streaming<SnapshotResponse>, Status> {
        let login = self.login();
        match (self.open_snapshot(login.as_deref()).await, login) {
            (Err(status), Some(login)) if status.code() == Code::Unauthenticated => {
                self.log_in(&login.user, &login.password).await?;
                self.open_snapshot(self.login().as_deref()).await
            }
            (stream, _) => stream,
        }
    }

    /// Opens a watch. The server's refusal may come as the stream's first message. A response above
    /// `response_bytes_max` ends the stream.
    pub async fn watch(
        &self,
        create: WatchCreateRequest,
        response_bytes_max: usize,
    ) -> Result<Streaming<WatchResponse>, Status> {
        let requests = tokio_stream::once(WatchRequest { create_request: Some(create) })
            .chain(tokio_stream::pending());
        let mut request = with_token(requests, self.login().as_deref());
        // Without this, a member that is cut off from the others would just be silent.
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let mut grpc = self.ready_grpc().await?.max_decoding_message_size(response_bytes_max);
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        Ok(grpc.streaming(request, path, ProstCodec::default()).await?.into_inner())
    }

    fn login(&self) -> Option<Arc<Login>> {
        self.login.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn send<C: Call>(
        &self,
        message: C,
        login: Option<&Login>,
    ) -> Result<C::Response, Status> {
        let mut grpc = self.ready_grpc().await?;
        let codec = CallCodec::<C>(PhantomData);
        let response =
            grpc.unary(with_token(message, login), PathAndQuery::from_static(C::PATH), codec);
        Ok(response.await?.into_inner())
    }

    async fn open_snapshot(
        &self,
        login: Option<&Login>,
    ) -> Result<Streaming<SnapshotResponse>, Status> {
        let mut grpc = self.ready_grpc().await?;
        let codec = ProstCodec::<SnapshotRequest, SnapshotResponse>::default();
        let path = PathAndQuery::from_static("/etcdserverpb.Maintenance/Snapshot");
        let response = grpc.server_streaming(with_token(SnapshotRequest {}, login), path, codec);
        Ok(response.await?.into_inner())
    }

    /// A handle whose channel takes a request now.
    async fn ready_grpc(&self) -> Result<Grpc<Channel>, Status> {
        let mut grpc = self.grpc.clone();
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        Ok(grpc)
    }
}

/// Starts with small buffers. Most calls are tiny, and tonic's two of 8 KiB are slow to allocate.
struct CallCodec<C>(PhantomData<C>);

impl<C: Call> Codec for CallCodec<C> {
    type Encode = C;
    type Decode = C::Response;
    type Encoder = ProstEncoder<C>;
    type Decoder = ProstDecoder<C::Response>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(small_buffer())
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(small_buffer())
    }
}

fn small_buffer() -> BufferSettings {
    const INITIAL_BYTES: usize = 512;
    const YIELD_BYTES: usize = 32 << 10;
    BufferSettings::new(INITIAL_BYTES, YIELD_BYTES)
}

fn with_token<M>(message: M, login: Option<&Login>) -> Request<M> {
    let mut request = Request::new(message);
    if let Some(login) = login {
        request.metadata_mut().insert("token", login.token.clone());
    }
    request
}
