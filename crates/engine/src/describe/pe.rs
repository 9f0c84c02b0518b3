//! Describes a PE file.

use ::yara_x::mods::{
    PE, invoke,
    pe::{Export, Function, Import, KeyValue, Resource, Section, Signature},
};
use prefilter::pe::{Imphash, imphash};
use types::{FileFormat, FileTrait};

use super::report::{Report, constant, hex, name, permissions, shorten, text, time};

/// `IMAGE_SCN_MEM_READ`, `IMAGE_SCN_MEM_WRITE` and `IMAGE_SCN_MEM_EXECUTE`.
const SECTION_PERMISSIONS: [u32; 3] = [0x4000_0000, 0x8000_0000, 0x2000_0000];
/// `IMAGE_FILE_DLL`.
const DLL_FLAG: u32 = 0x2000;

/// Returns `None` if the file has no valid PE header.
pub(super) fn describe(bytes: &[u8]) -> Option<Report> {
    let pe = invoke::<PE>(bytes).filter(|pe| pe.is_pe == Some(true))?;
    let mut report = Report::new("pe");
    add_properties(&mut report, &pe);
    if let Imphash::Known(hash) = imphash(bytes)
        && !pe.import_details.is_empty()
    {
        let hash = format!("{:032x}", u128::from_be_bytes(hash));
        report.property("Imphash", hash.clone());
        report.add_trait(FileTrait::Imphash(hash));
    }
    add_signers_and_pdb_path(&mut report, &pe);
    add_tables(&mut report, &pe);
    Some(report)
}

fn add_properties(report: &mut Report, pe: &PE) {
    let kind = |flags: u32| if flags & DLL_FLAG == 0 { "EXE" } else { "DLL" };
    report.property("Type", text(pe.characteristics.map(kind)));
    report.property("Machine", constant(pe.machine, "MACHINE_"));
    report.property("Subsystem", constant(pe.subsystem, "SUBSYSTEM_"));
    report.property("Compile time", time(pe.timestamp.filter(|seconds| *seconds != 0).map(i64::from)));
    report.property("Image base", hex(pe.image_base));
    report.property("Entry point", hex(pe.entry_point_raw));
    report.property("Export name", text(pe.dll_name.as_deref()));
    report.property("PDB path", name(pe.pdb_path.as_deref()));
    if let Some(overlay) = pe.overlay.as_ref().filter(|overlay| overlay.size > Some(0)) {
        report.property("Overlay", format!("{} bytes at {}", text(overlay.size), hex(overlay.offset)));
    }
}

fn add_signers_and_pdb_path(report: &mut Report, pe: &PE) {
    for signature in pe.signatures.iter().take(FileTrait::MAX_SIGNERS) {
        let Some(thumbprint) = signature.thumbprint.clone() else { continue };
        // The serial number only speeds up a search, so an oversized one is left out.
        let serial = text(signature.serial.as_deref().filter(|serial| serial.len() <= FileFormat::MAX_CELL_BYTES));
        let subject = shorten(text(signature.subject.as_deref()));
        report.add_trait(FileTrait::Signer { thumbprint, serial, subject });
    }
    let path = pe.pdb_path.as_deref().unwrap_or_default();
    if (1..=FileTrait::MAX_PDB_PATH_BYTES).contains(&path.len()) {
        report.add_trait(FileTrait::PdbPath(path.to_vec()));
    }
}

fn add_tables(report: &mut Report, pe: &PE) {
    let pair = |pair: &KeyValue| [text(pair.key.as_deref()), text(pair.value.as_deref())];
    report.table("Version information", ["Name", "Value"], pe.version_info_list.iter().map(pair));
    let columns = ["Subject", "Issuer", "Serial number", "Thumbprint", "Valid from", "Valid until", "Matches the file"];
    report.table("Signers", columns, pe.signatures.iter().map(signer));
    let columns = ["Name", "Address", "Memory size", "Offset", "File size", "Permissions"];
    report.table("Sections", columns, pe.sections.iter().map(section));
    report.table("Imports", ["Library", "Function"], pe.import_details.iter().flat_map(functions));
    report.table("Delayed imports", ["Library", "Function"], pe.delayed_import_details.iter().flat_map(functions));
    report.table("Exports", ["Name", "Ordinal", "Address", "Forwarded to"], pe.export_details.iter().map(export));
    report.table("Resources", ["Type", "Name", "Language", "Offset", "Size"], pe.resources.iter().map(resource));
}

/// Describes a signature. YARA-X verifies it against the file, but does not know whether the signer is trusted.
fn signer(signature: &Signature) -> [String; 7] {
    [
        text(signature.subject.as_deref()),
        text(signature.issuer.as_deref()),
        text(signature.serial.as_deref()),
        text(signature.thumbprint.as_deref()),
        time(signature.not_before),
        time(signature.not_after),
        text(signature.verified.map(|is_verified| if is_verified { "yes" } else { "no" })),
    ]
}

fn section(section: &Section) -> [String; 6] {
    [
        name(section.full_name.as_deref().or(section.name.as_deref())),
        hex(section.virtual_address),
        text(section.virtual_size),
        hex(section.raw_data_offset),
        text(section.raw_data_size),
        permissions(section.characteristics, SECTION_PERMISSIONS),
    ]
}

fn functions(import: &Import) -> impl Iterator<Item = [String; 2]> {
    import.functions.iter().map(move |function: &Function| {
        let label = function.name.clone().unwrap_or_else(|| format!("ord{}", text(function.ordinal)));
        [text(import.library_name.as_deref()), label]
    })
}

fn export(export: &Export) -> [String; 4] {
    [text(export.name.as_deref()), text(export.ordinal), hex(export.rva), text(export.forward_name.as_deref())]
}

fn resource(resource: &Resource) -> [String; 5] {
    [
        resource.type_string.as_deref().map_or_else(|| constant(resource.type_, "RESOURCE_TYPE_"), utf16),
        resource.name_string.as_deref().map_or_else(|| text(resource.id), utf16),
        resource.language_string.as_deref().map_or_else(|| text(resource.language), utf16),
        hex(resource.offset),
        text(resource.length),
    ]
}

fn utf16(bytes: &[u8]) -> String {
    let (pairs, _) = bytes.as_chunks::<2>();
    String::from_utf16_lossy(&pairs.iter().copied().map(u16::from_le_bytes).collect::<Vec<_>>())
}
