//! Lists libyara's modules and passes data to them.

use yara::{CallbackMsg, Compiler};

/// Every module of libyara 4.5, in the order of its module table.
const MODULES: [&str; 13] =
    ["tests", "pe", "elf", "math", "time", "console", "string", "dotnet", "cuckoo", "magic", "hash", "macho", "dex"];

/// Returns the modules that the linked libyara can import. A system libyara may lack the optional ones.
pub fn module_names() -> Vec<&'static str> {
    let imports = |name: &&str| {
        Compiler::new().is_ok_and(|compiler| compiler.add_rules_str(&format!("import \"{name}\"")).is_ok())
    };
    MODULES.into_iter().filter(imports).collect()
}

/// Extra input for one module, such as a sandbox report for `cuckoo`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ModuleData {
    pub module: String,
    pub bytes: Vec<u8>,
}

/// Handles libyara's request for a module's data, and ignores other messages. If `data` has several entries for the
/// module, the last entry is used.
pub(crate) fn supply(data: &'static [ModuleData], message: &mut CallbackMsg<'_>) {
    let CallbackMsg::ImportModule(import) = message else { return };
    let Some(ModuleData { bytes, .. }) = data.iter().rfind(|entry| import.name() == Some(entry.module.as_bytes()))
    else {
        return;
    };
    // `yara` passes a null pointer for an empty file, which modules treat as no data.
    if !bytes.is_empty() {
        // SAFETY: the bytes are static, and modules only read them.
        #[expect(unsafe_code, reason = "the bindings have no safe way to pass module data")]
        unsafe {
            import.set_module_data(bytes.as_ptr().cast_mut().cast(), bytes.len());
        }
    }
}
