//! Finds out whether the running etcd uses another data directory than the cluster's file names.
//!
//! ```text
//!   /proc/PID/comm            etcd
//!   /proc/PID/fd/9 ->         /var/lib/etcd/member/snap/db    compared with DATA-DIR/member/snap/db: the same file, or another
//!   /proc/PID/mountinfo       /data/etcd on /var/lib/etcd     what a container calls /var/lib/etcd is the host's /data/etcd
//! ```

use crate::{
    service::unit_name,
    shell::{quote, quote_path},
    spec::{ResolvedHost, Service},
};
use std::path::Path;

/// Says in words what [`find_open_data_dir`] has found.
pub fn describe_other_data_dir(other: &Path, host: &ResolvedHost) -> String {
    let (other, ours) = (other.display(), host.data_dir.display());
    format!("the running etcd uses data directory {other}, not {ours}")
}

/// Shell function `on_host PROCESS PATH`: prints the host's path of a file that a process knows as PATH. Both may have the same disk at
/// different paths, and different disks at the same path. If the host has no path for the file, it prints one through `/proc`.
const ON_HOST: &str = r#"number_of() { stat -L -c %d:%i "$1" 2>/dev/null; }
on_host() {
there=$1/root$2
wanted=$(number_of "$there")
if [ "$(number_of "$2")" = "$wanted" ]; then printf '%s\n' "$2"; return 0; fi
longest=
below=
while read -r id parent device root point more; do
point=${point%/}
case $2 in "$point"/*) if [ ${#point} -ge ${#longest} ]; then longest=$point; below="$device ${root%/}${2#"$point"}"; fi ;; esac
done <"$1/mountinfo"
while read -r id parent device root point more; do
from="$device ${root%/}"
case $below in "$from"/*)
name=${point%/}${below#"$from"}
if [ "$(number_of "$name")" = "$wanted" ]; then printf '%s\n' "$name"; return 0; fi ;;
esac
done </proc/self/mountinfo
printf '%s\n' "$there"
}
"#;

/// Shell commands: print `data-elsewhere DIR` if the running etcd has another database open than the one in the data directory. They print
/// nothing if several etcds run, as it is not known which one is meant.
pub fn find_open_data_dir(host: &ResolvedHost) -> String {
    let is_ours = match &host.service {
        Service::Systemd(name) => {
            format!(
                "grep -qF {} \"$process/cgroup\" 2>/dev/null",
                quote(&format!("/{}", unit_name(name)))
            )
        }
        // Without crictl, the running etcd might be another one of the host, and not the pod's.
        Service::StaticPod(_) => "crictl ps -q >/dev/null 2>&1".to_owned(),
        Service::Command(_) => "true".to_owned(),
    };
    // A unit that runs docker has etcd in another control group than its own.
    let of_container = match &host.service {
        Service::Systemd(_) => "if [ $count = 0 ]; then count=$all; etcd=$any; fi\n",
        Service::StaticPod(_) | Service::Command(_) => "",
    };
    format!(
        "{ON_HOST}count=0\n\
         all=0\n\
         any=\n\
         for process in /proc/[0-9]*; do\n\
         name=\n\
         {{ read -r name <\"$process/comm\"; }} 2>/dev/null || continue\n\
         [ \"$name\" = etcd ] || continue\n\
         all=$((all+1))\n\
         any=$process\n\
         if {is_ours}; then count=$((count+1)); etcd=$process; fi\n\
         done\n\
         {of_container}\
         if [ $count = 1 ]; then\n\
         open=$(ls -l \"$etcd/fd\" 2>/dev/null | sed -n 's,.* \\([0-9][0-9]*\\) -> \\(/.*/db\\)$,\\1 \\2,p' | head -n 1)\n\
         theirs=$(number_of \"$etcd/fd/${{open%% *}}\")\n\
         if [ -n \"$open\" ] && [ -n \"$theirs\" ] && [ \"$theirs\" != \"$(number_of {data}/member/snap/db)\" ]; then\n\
         name=$(on_host \"$etcd\" \"${{open#* }}\")\n\
         printf 'data-elsewhere %s\\n' \"${{name%/member/snap/db}}\"\n\
         fi\n\
         fi\n",
        data = quote_path(&host.data_dir)
    )
}
