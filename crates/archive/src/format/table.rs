//! The table of all container formats. The lists in `docs/reference/archives.md` are generated from it.
//!
//! Programs, media and fonts are not containers. To keep ordinary files from matching, a signature must be long or
//! contain bytes that are rare in text.

use sniff::name::{Hint, is_later_volume};

use super::{
    Detector::{Content, Magic, Named, Search},
    Format, ends, signatures,
};
use crate::{
    active_mime, ar, asar, cab, compressed_rtf, compression, cpio, disk, iso, mail, nsis, ole, onenote, pdf,
    pyinstaller, rar, rpm, rtf, sevenz, squashfs, tar, text, tnef, zip,
};

pub(crate) const TAR: Format = Format::opened("tar", Content(tar::detect), tar::unpack_slice).with_known_end();
pub(crate) const ZIP: Format = Format::opened("ZIP", Content(zip::detect), zip::unpack).with_known_end();
pub(crate) const COMPRESSED: Format =
    Format::opened("gzip, bzip2, xz, zstd, LZMA, zlib, LZ4", Content(signatures::is_compressed), compression::unpack)
        .with_known_end();
pub(crate) const SEVENZ: Format = Format::opened("7z", Content(sevenz::detect), sevenz::unpack).with_known_end();
pub(crate) const BROTLI: Format = Format::opened(
    "Brotli",
    Named(Hint::Brotli, |bytes, _| compression::detect_brotli(bytes)),
    compression::unpack_brotli,
);
pub(crate) const NSIS: Format = Format::opened("NSIS", Content(nsis::detect), nsis::unpack).searched_from(ends::nsis);
/// Files in a disk image may be fragmented, so a search would find archives that seem damaged.
pub(crate) const DISK: Format =
    Format::opened("VHD, VHDX, MBR, GPT, FAT, NTFS", Content(disk::detect), disk::unpack).searched_from(<[u8]>::len);

/// The formats in the order in which they are tested: signatures at fixed positions, then searches and names.
pub(super) static FORMATS: &[Format] = &[
    // A tar file starts with a name, which can look like any signature.
    TAR,
    ZIP,
    COMPRESSED,
    SEVENZ,
    Format::opened("RAR", Content(rar::detect), rar::unpack).with_trailing_zip().searched_from(ends::rar),
    Format::opened("CAB", Content(cab::detect), cab::unpack).with_known_end(),
    Format::opened("ar, deb", Content(ar::detect), ar::unpack).with_known_end(),
    Format::opened("cpio", Content(cpio::detect), cpio::unpack).with_known_end(),
    Format::opened("RPM", Content(rpm::detect), rpm::unpack).with_known_end(),
    Format::opened("OLE", Content(ole::detect), ole::unpack).with_trailing_zip().searched_from(ends::ole),
    Format::opened("ISO 9660", Content(iso::detect), iso::unpack).with_trailing_zip().searched_from(ends::iso),
    magic("UDF", 32 << 10, &[b"\0BEA01\x01"]).with_trailing_zip(),
    Format::opened("SquashFS", Content(squashfs::detect), squashfs::unpack)
        .with_trailing_zip()
        .searched_from(ends::squashfs),
    NSIS,
    Format::opened("asar", Content(asar::detect), asar::unpack),
    Format::opened("RTF", Content(rtf::detect), rtf::unpack),
    Format::opened("compressed RTF", Content(compressed_rtf::detect), compressed_rtf::unpack),
    Format::opened("OneNote", Content(onenote::detect), onenote::unpack),
    Format::opened("TNEF", Content(tnef::detect), tnef::unpack).with_trailing_zip(),
    Format::opened("ActiveMime", Content(active_mime::detect), active_mime::unpack),
    // Archives
    magic("ACE", 7, &[b"**ACE**"]).with_trailing_zip(),
    magic("AIX ar", 0, &[b"<bigaf>\n", b"<aiaff>\n"]),
    magic("ALZip", 0, &[b"ALZ\x01"]).with_trailing_zip(),
    tested("Apple Archive", signatures::is_apple_archive),
    magic("AppleSingle", 0, &[b"\0\x05\x16\0\0\x01\0\0", b"\0\x05\x16\0\0\x02\0\0"]),
    tested("ARC", signatures::is_arc),
    tested("ARJ", signatures::is_arj).with_trailing_zip(),
    magic("CHM", 0, &[b"ITSF\x03\0\0\0"]).with_trailing_zip(),
    magic("dump", 24, &[b"\x6c\xea\0\0", b"\0\0\xea\x6c"]),
    magic("EGG", 0, &[b"EGGA\0\x01"]).with_trailing_zip(),
    magic("FreeArc", 0, &[b"ArC\x01"]),
    magic("git bundle", 0, &[b"# v2 git bundle\n", b"# v3 git bundle\n"]),
    magic("git pack", 0, &[b"PACK\0\0\0\x02", b"PACK\0\0\0\x03"]),
    magic("JAR by ARJ", 14, &[b"\x1aJar\x1b"]),
    magic("KGB", 0, &[b"KGB_arch -"]),
    tested("LHA", signatures::is_lha).with_trailing_zip(),
    magic("Microsoft Help 2", 0, &[b"ITOLITLS\x01\0\0\0"]),
    magic("MPQ", 0, &[b"MPQ\x1a"]),
    magic("NTBackup", 0, &[b"TAPE\0\0"]),
    magic("Pack200", 0, &[b"\xca\xfe\xd0\x0d"]),
    tested("phar", signatures::is_phar),
    magic("Qt resources", 0, &[b"qres\0\0\0"]),
    magic("RAR 1.4", 0, &[b"RE~^\x07\0"]),
    magic("SAPCAR", 0, &[b"CAR 2.00RG", b"CAR 2.01RG", b"CAR 2.00DR", b"CAR 2.01DR"]),
    magic("StuffIt", 0, &[b"StuffIt (c)1997-", b"StuffIt!\0", b"SIT!\0"]).with_trailing_zip(),
    magic("UHARC", 0, &[b"UHA\x04", b"UHA\x06"]),
    magic("Unity bundle", 0, &[b"UnityFS\0", b"UnityWeb\0"]),
    magic("WARC", 0, &[b"WARC/1.0\r\n", b"WARC/1.1\r\n", b"WARC/1.0\n", b"WARC/0.1", b"filedesc://"]),
    magic("WIM", 0, &[b"MSWIM\0\0\0", b"WLPWM\0\0\0"]).with_trailing_zip(),
    magic("XAR", 0, &[b"xar!\0"]).with_trailing_zip(),
    magic("Zoo", 20, &[b"\xdc\xa7\xc4\xfd"]),
    magic("ZPAQ", 0, &[b"7kSt\xa0\x31\x83\xd3", b"zPQ\x01\x01", b"zPQ\x02\x01"]),
    // Compressed and encoded files
    magic("BinHex", 0, &[b"(This file must be converted with BinHex"]),
    magic("bzip3", 0, &[b"BZ3v1\0"]),
    tested("compress", signatures::is_compress).with_trailing_zip(),
    tested("compressed SWF", signatures::is_compressed_swf),
    tested("Intel HEX", signatures::is_intel_hex),
    magic("lrzip", 0, &[b"LRZI\0"]),
    tested("LZFSE", signatures::is_lzfse),
    magic("lzip", 0, &[b"LZIP\x01", b"LZIP\0"]).with_trailing_zip(),
    magic("lzop", 0, &[b"\x89LZO\0\r\n\x1a\n"]).with_trailing_zip(),
    magic("Mozilla LZ4", 0, &[b"mozLz40\0"]),
    magic("MS-DOS compress", 0, &[b"SZDD\x88\xf0\x27\x33", b"KWAJ\x88\xf0\x27\xd1", b"SZ \x88\xf0\x27\x33\xd1"])
        .with_trailing_zip(),
    tested("pack", signatures::is_pack),
    magic("pbzx", 0, &[b"pbzx\0\0\0\0", b"pbze\0\0\0\0", b"pbzz\0\0\0\0", b"pbz4\0\0\0\0"]),
    magic("PPMd", 0, &[b"\x8f\xaf\xac\x84"]),
    magic("qpress", 0, &[b"qpress10\0"]),
    magic("rzip", 0, &[b"RZIP\x02"]),
    magic("Snappy", 0, &[b"\xff\x06\0\0sNaPpY", b"\x82SNAPPY\0"]).with_trailing_zip(),
    magic("zisofs", 0, &[b"\x37\xe4\x53\x96\xc9\xdb\xd6\x07"]).with_trailing_zip(),
    tested("zstd before 0.8", |bytes| matches!(bytes, [0x22..=0x27, 0xb5, 0x2f, 0xfd, ..])),
    // Installers. These signatures start a program's resource, the data after it, or a separate file.
    magic("AutoIt", 0, &[b"\xa3\x48\x4b\xbe\x98\x6c\x4a\xa9\x99\x4c\x53\x0a\x86\xd6\x48\x7d"]),
    magic("Inno Setup", 0, &[b"rDlPtS", b"zlb\x1a", b"idska16\x1a", b"idska32\x1a", b"Inno Setup Setup Data ("]),
    tested("InstallShield", signatures::is_installshield).with_trailing_zip(),
    magic("Setup Factory", 0, &[b"\xe0\xe1\xe2\xe3\xe4\xe5\xe6\xe7\0", b"\xe0\xe0\xe1\xe1\xe2\xe2\xe3\xe3\xe4\xe4"]),
    magic("Smart Install Maker", 0, &[b"Smart Install Maker v"]),
    // Disk and firmware images
    magic("AD1", 0, &[b"ADSEGMENTEDFILE\0", b"ADCRYPT\0"]),
    magic("AFF", 0, &[b"AFF10\r\n\0"]),
    magic("Android backup", 0, &[b"ANDROID BACKUP\n"]),
    magic("Android boot image", 0, &[b"ANDROID!", b"VNDRBOOT"]),
    magic("Android sparse image", 0, &[b"\x3a\xff\x26\xed\x01\0"]),
    magic("Android super image", 4096, &[b"gDla4\0\0\0"]),
    magic("Android update", 0, &[b"CrAU\0\0\0\0"]),
    tested("Apple partition map", signatures::is_apple_partition_map),
    magic("Apple sparse image", 0, &[b"sprs\0\0\0"]),
    magic("Bochs disk", 0, &[b"Bochs Virtual HD Image\0"]),
    magic("CHD", 0, &[b"MComprHD\0"]),
    magic("CSO", 0, &[b"CISO\x18\0\0\0", b"CISO\0\0\0\0"]),
    magic("DAA", 0, &[b"DAA\0\0\0\0\0\0\0\0\0\0\0\0\0", b"DAA VOL\0"]),
    tested("DMG", signatures::is_dmg),
    magic("EWF", 0, &[b"EVF\t\r\n\xff\0", b"LVF\t\r\n\xff\0", b"EVF2\r\n\x81\0", b"LEF2\r\n\x81\0"]),
    magic("High Sierra", (32 << 10) + 8, &[b"\x01CDROM\x01"]),
    magic("ISZ", 0, &[b"IsZ!\x40\x01", b"IsZ!\x30\x01"]),
    magic("LVM", 536, &[b"LVM2 001"]),
    magic("Parallels disk", 0, &[b"WithoutFreeSpace\x02", b"WithouFreSpacExt\x02"]),
    magic("qcow", 0, &[b"QFI\xfb\0\0\0"]),
    magic("QED", 0, &[b"QED\0\0"]),
    magic("raw CD image", 0, &[b"\0\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\0\0\x02\0"]),
    magic("U-Boot image", 0, &[b"\x27\x05\x19\x56"]),
    tested("UEFI firmware", signatures::is_uefi),
    magic("VDI", 64, &[b"\x7f\x10\xda\xbe"]),
    magic("VMDK", 0, &[b"KDMV\x01\0\0\0", b"KDMV\x02\0\0\0", b"KDMV\x03\0\0\0", b"COWD\x01\0\0\0"]),
    // File systems
    magic("APFS", 32, &[b"NXSB\0"]),
    magic("Btrfs", (64 << 10) + 64, &[b"_BHRfS_M"]),
    magic("CramFS", 16, &[b"Compressed ROMFS"]),
    magic("EROFS", 1024, &[b"\xe2\xe1\xf5\xe0"]),
    magic("exFAT", 3, &[b"EXFAT   \0"]),
    tested("ext2/3/4", signatures::is_ext),
    magic("F2FS", 1024, &[b"\x10\x20\xf5\xf2"]),
    tested("HFS", signatures::is_hfs),
    tested("JFFS2", signatures::is_jffs2),
    magic("JFS", 32 << 10, &[b"JFS1\x01\0\0\0", b"JFS1\x02\0\0\0"]),
    magic("ReFS", 3, &[b"ReFS\0\0\0\0"]),
    magic("romfs", 0, &[b"-rom1fs-"]),
    tested("SquashFS variants", signatures::is_squashfs_variant).with_trailing_zip(),
    magic("UBI", 0, &[b"UBI#\x01\0\0\0", b"\x31\x18\x10\x06"]),
    tested("UFS", signatures::is_ufs),
    magic("XFS", 0, &[b"XFSB\0"]),
    // Mail stores
    magic("Lotus Notes", 0, &[b"\x1a\0\0\x04\0\0", b"\x1a\0\0\x03\0\0"]),
    magic("Outlook Express", 0, &[b"\xcf\xad\x12\xfe", b"JMF6\x03\0"]),
    tested("Outlook PST", signatures::is_pst),
    // Encrypted containers
    magic("AES Crypt", 0, &[b"AES\x01\0", b"AES\x02\0", b"AES\x03\0"]),
    magic("age", 0, &[b"age-encryption.org/v1\n", b"-----BEGIN AGE ENCRYPTED FILE-----"]),
    magic("AxCrypt", 0, &[b"\xc0\xb9\x07\x2e\x4f\x93\xf1\x46"]),
    magic("BitLocker", 3, &[b"-FVE-FS-"]),
    magic("encrypted DMG", 0, &[b"encrcdsa\0"]),
    magic("LUKS", 0, &[b"LUKS\xba\xbe"]),
    magic("mcrypt", 0, &[b"\0m\x03\x40"]),
    tested("OpenPGP message", signatures::is_pgp_message),
    magic("OpenSSL enc", 0, &[b"Salted__", b"U2FsdGVkX1"]),
    magic("rights-protected e-mail", 0, &[b"\x76\xe8\x04\x60\xc4\x11\xe3\x86"]),
    magic("Vim encryption", 0, &[b"VimCrypt~0"]),
    // Formats without a signature at a fixed position
    Format::opened("PyInstaller", Content(pyinstaller::detect), pyinstaller::unpack),
    Format::opened(
        "e-mail, mbox, MHT, PKCS #7",
        Search(mail::detect, |bytes, _| mail::detect_large(bytes)),
        mail::unpack,
    )
    .with_trailing_zip(),
    Format::opened("PDF", Content(pdf::detect), pdf::unpack),
    BROTLI,
    Format::reported("split archive", Named(Hint::Volume, is_later_volume)),
    Format::opened("Base64 in text, uuencode", Search(text::detect, text::detect_large), text::unpack),
    Format::reported("bare Base64", Named(Hint::Base64, |bytes, _| !bytes.is_empty())),
    Format::reported("LZMA86", Named(Hint::Lzma86, |bytes, _| matches!(bytes, [0 | 1, ..]))),
    // A disk can start like any other format, and is then opened in addition to it.
    DISK,
    // A disk full of compressed files looks random too, and so does a ZIP file that follows other data.
    Format::reported(
        "random-looking collection",
        Named(Hint::Collection, |bytes, _| crate::opaque::looks_random(bytes) && !zip::has_directory(bytes)),
    ),
];

/// Returns a reported format that has one of `signatures` at `offset`.
const fn magic(name: &'static str, offset: usize, signatures: &'static [&'static [u8]]) -> Format {
    Format::reported(name, Magic(offset, signatures))
}

/// Returns a reported format that `detect` recognizes.
const fn tested(name: &'static str, detect: fn(&[u8]) -> bool) -> Format {
    Format::reported(name, Content(detect))
}
