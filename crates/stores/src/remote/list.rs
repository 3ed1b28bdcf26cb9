//! The objects of a bucket. Each page of a list names the next, so pages come one after another, unless their ends can be guessed.

use super::BucketState;
use crate::{
    StoreError, StoreOperation, StoredObject,
    path::{PROBE, check_prefix},
    refusal::classify_error,
};
use futures::{
    future::ready,
    stream::{self, Stream, StreamExt, TryStreamExt},
};
use opendal::{Entry, EntryMode, options::ListOptions};

const PAGES_AT_ONCE: usize = 16;

/// The objects between two paths, in the order in which the store has listed them.
#[derive(Default)]
struct ListedRange {
    objects: Vec<StoredObject>,
    /// The path of the first object behind the range.
    next: Option<String>,
}

impl BucketState {
    pub(super) async fn list_after(
        &self,
        prefix: &str,
        after: &str,
    ) -> Result<Vec<StoredObject>, StoreError> {
        if let Some(view) = &self.connection.view {
            check_prefix(prefix)?;
            return self.list_view(view, prefix, after).await;
        }
        let mut objects = self.list_range(prefix, after, None).await?.objects;
        objects.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(objects)
    }

    pub(super) async fn list_page(
        &self,
        prefix: &str,
        after: &str,
        count: usize,
    ) -> Result<Option<Vec<StoredObject>>, StoreError> {
        if !self.connection.lists_from_key {
            return Ok(None);
        }
        let objects = self.stream_objects(prefix, after, Some(count)).await?;
        let mut page: Vec<_> = objects.take(count).try_collect().await?;
        if page.len() < count {
            page.sort_by(|a, b| a.path.cmp(&b.path));
        }
        let paths = [after].into_iter().chain(page.iter().map(|object| object.path.as_str()));
        Ok(paths.is_sorted_by(|a, b| a < b).then_some(page))
    }

    pub(super) async fn list_by_pages(
        &self,
        prefix: &str,
        page_ends: &[String],
    ) -> Result<Vec<StoredObject>, StoreError> {
        if self.connection.lists_from_key && !page_ends.is_empty() {
            let ranges = stream::iter(0..=page_ends.len()).map(|page| {
                let after = page_ends[..page].last().map_or("", String::as_str);
                self.list_range(prefix, after, page_ends.get(page).map(String::as_str))
            });
            if let Some(objects) = join_ranges(ranges.buffered(PAGES_AT_ONCE).try_collect().await?)
            {
                return Ok(objects);
            }
        }
        self.list_after(prefix, "").await
    }

    async fn list_range(
        &self,
        prefix: &str,
        after: &str,
        last: Option<&str>,
    ) -> Result<ListedRange, StoreError> {
        let mut objects = self.stream_objects(prefix, after, None).await?;
        let mut range = ListedRange::default();
        while let Some(object) = objects.try_next().await? {
            if last.is_some_and(|last| object.path.as_str() > last) {
                range.next = Some(object.path);
                break;
            }
            if object.path.as_str() > after {
                range.objects.push(object);
            }
        }
        Ok(range)
    }

    /// Requests pages as they are consumed. Some stores also send the objects up to `after`.
    async fn stream_objects<'a>(
        &'a self,
        prefix: &'a str,
        after: &str,
        limit: Option<usize>,
    ) -> Result<impl Stream<Item = Result<StoredObject, StoreError>> + Unpin + use<'a>, StoreError>
    {
        check_prefix(prefix)?;
        let failed = move |e| classify_error(self.at(StoreOperation::List, prefix), &e);
        let can_skip = self.connection.lists_from_key && !after.is_empty();
        let start_after = can_skip.then(|| after.to_owned());
        let options = ListOptions { recursive: true, start_after, limit, ..ListOptions::default() };
        let entries = self.operator().lister_options(prefix, options).await.map_err(failed)?;
        Ok(entries.map_err(failed).try_filter_map(|entry| ready(Ok(to_object(entry)))))
    }
}

fn to_object(entry: Entry) -> Option<StoredObject> {
    let (path, metadata) = entry.into_parts();
    let etag = metadata.etag().filter(|etag| !etag.is_empty()).map(str::to_owned);
    let is_object = metadata.mode() == EntryMode::FILE && path != PROBE;
    is_object.then(|| StoredObject { path, bytes: metadata.content_length(), etag })
}

/// Joins ranges if each begins where the one before has ended. Otherwise the store does not list in order, or cannot begin in the
/// middle, and objects may be missing.
fn join_ranges(ranges: Vec<ListedRange>) -> Option<Vec<StoredObject>> {
    let is_seamless = ranges.iter().zip(ranges.iter().skip(1)).all(|(before, range)| {
        let first = range.objects.first().map(|object| &object.path);
        before.next.as_ref() == first.or(range.next.as_ref())
    });
    let objects: Vec<_> = ranges.into_iter().flat_map(|range| range.objects).collect();
    (is_seamless && objects.is_sorted_by(|a, b| a.path < b.path)).then_some(objects)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a path.
    fn join(ranges: &[(&str, Option<char>)]) -> Option<String> {
        let object = |path: char| StoredObject { path: path.into(), bytes: 0, etag: None };
        let ranges = ranges.iter().map(|(paths, next)| ListedRange {
            objects: paths.chars().map(object).collect(),
            next: next.map(String::from),
        });
        Some(join_ranges(ranges.collect())?.into_iter().map(|object| object.path).collect())
    }

    #[test]
    fn ranges_are_joined_only_if_nothing_can_be_missing_between_them() {
        assert_eq!(
            join(&[("ab", Some('c')), ("", Some('c')), ("cd", None), ("", None)]).unwrap(),
            "abcd"
        );
        assert_eq!(join(&[("ab", Some('c')), ("d", None)]), None);
        assert_eq!(join(&[("ab", Some('c')), ("", None)]), None);
        assert_eq!(join(&[("ba", Some('c')), ("cd", None)]), None);
    }
}
