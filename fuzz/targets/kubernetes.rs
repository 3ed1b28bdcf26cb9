//! Any bytes as a Kubernetes value: nothing panics, the fast reader accepts what the full one does,
//! and a cancelled deletion leaves an object without the mark.
#![no_main]

use kube_objects::{
    MASK, cancel_deletion, convert_to_stable, decode, decode_metadata, is_being_deleted,
    mask_secrets, read_renewal_time,
};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|value: &[u8]| {
    let _ = (is_being_deleted(value), read_renewal_time(value));
    let head = decode_metadata(value);
    let Ok(Some(mut object)) = decode(value) else { return };
    assert_eq!(head.ok().flatten().expect("it has metadata")["kind"], object["kind"]);
    if let Ok(cancelled) = cancel_deletion(value) {
        assert!(!is_being_deleted(&cancelled));
        assert!(matches!(decode(&cancelled), Ok(Some(_))));
    }
    mask_secrets(&mut object, MASK);
    if convert_to_stable(&mut object) {
        assert!(!convert_to_stable(&mut object));
    }
});
