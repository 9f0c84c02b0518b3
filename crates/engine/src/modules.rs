//! Lists libyara's modules and passes data to them.

use std::ffi::{CStr, c_char, c_int, c_void};

use yara::CallbackMsg;
use yara_sys::YR_OBJECT_STRUCTURE;

/// The function with which a module parses a file and sets its fields.
pub(crate) type Load = unsafe extern "C" fn(*mut c_void, *mut YR_OBJECT_STRUCTURE, *mut c_void, usize) -> c_int;

/// `YR_MODULE`, which the bindings omit.
#[repr(C)]
pub(crate) struct Module {
    name: *const c_char,
    declarations: *const c_void,
    pub(crate) load: Option<Load>,
    other_functions: [*const c_void; 3],
}

/// Iterates over libyara's table of modules, with their names.
#[expect(unsafe_code, reason = "calls a C library")]
pub(crate) fn table() -> impl Iterator<Item = (&'static CStr, *mut Module)> {
    unsafe extern "C" {
        fn yr_modules_get_table() -> *mut Module;
    }
    // SAFETY: the table is static, and ends with a null name.
    (0..).map_while(|index| unsafe {
        let module = yr_modules_get_table().add(index);
        (!(*module).name.is_null()).then(|| (CStr::from_ptr((*module).name), module))
    })
}

/// Returns the modules that the linked libyara can import. A system libyara may lack the optional ones.
pub fn module_names() -> Vec<&'static str> {
    table().filter_map(|(name, _)| name.to_str().ok()).collect()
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
