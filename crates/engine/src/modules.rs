//! Lists libyara's modules and passes data to them.

use std::{
    ffi::{CStr, c_char, c_void},
    sync::atomic::AtomicPtr,
};

use yara::CallbackMsg;

/// `YR_MODULE`, which the bindings omit.
#[repr(C)]
pub(crate) struct Module {
    name: *const c_char,
    /// The function that creates the fields.
    pub(crate) declarations: AtomicPtr<c_void>,
    /// The function that parses a file and sets the fields.
    pub(crate) load: AtomicPtr<c_void>,
    other_functions: [*const c_void; 3],
}

/// Iterates over libyara's table of modules, with their names.
#[expect(unsafe_code, reason = "calls a C library")]
pub(crate) fn table() -> impl Iterator<Item = (&'static str, &'static Module)> {
    unsafe extern "C" {
        fn yr_modules_get_table() -> *mut Module;
    }
    // SAFETY: the table is static, and ends with a null name.
    (0..).map_while(|index| unsafe {
        let module = &*yr_modules_get_table().add(index);
        (!module.name.is_null()).then(|| (CStr::from_ptr(module.name).to_str().unwrap_or_default(), module))
    })
}

/// Returns the modules that the linked libyara can import. A system libyara may lack the optional ones.
pub fn module_names() -> Vec<&'static str> {
    table().map(|(name, _)| name).collect()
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
