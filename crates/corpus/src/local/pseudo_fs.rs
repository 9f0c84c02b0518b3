//! Detects pseudo file systems such as `/proc`, which expose kernel state and store no files.

use std::os::fd::AsFd;

use rustix::fs::fstatfs;

/// The `f_type` values of pseudo file systems, from Linux's `include/uapi/linux/magic.h`. tmpfs is excluded because it
/// stores real files.
const MAGIC: &[u32] = &[
    0x0000_9fa0, // proc
    0x6265_6572, // sysfs
    0x0027_e0eb, // cgroup
    0x6367_7270, // cgroup2
    0x6462_6720, // debugfs
    0x7472_6163, // tracefs
    0x7363_6673, // securityfs
    0x6265_6570, // configfs
    0xcafe_4a11, // bpf
    0x6165_676c, // pstore
    0xde5e_81e4, // efivarfs
    0xf97c_ff8c, // selinuxfs
    0x6573_5543, // fusectl
    0x4249_4e4d, // binfmt_misc
    0x1980_0202, // mqueue
    0x0000_1cd1, // devpts
    0x6e73_6673, // nsfs
];

/// Returns whether a directory is on a pseudo file system. Returns `false` if `fstatfs` fails.
pub fn is_pseudo_fs(dir: impl AsFd) -> bool {
    // The field's width depends on the architecture, but the values have 32 bits.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a bit pattern, not a quantity")]
    fstatfs(dir).is_ok_and(|stat| MAGIC.contains(&(stat.f_type as u32)))
}
