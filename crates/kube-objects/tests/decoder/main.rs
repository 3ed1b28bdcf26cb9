//! Tests of the decoder.

mod fixtures;
