//! Keeps libyara's modules from building fields that no rule reads.
//!
//! For each file, a module declares hundreds of fields, stores each symbol, import and resource as a tree of heap
//! objects, and finds each field by comparing its name with all others. That takes far longer than parsing the file.
//! Here, an unused module does nothing. The others get copies of their declarations without the unused constants and
//! long lists, and ignore the fields that they cannot find.
//!
//! This relies on the modules' source, so it applies only to the bundled libyara. Self-checks use all fields.
#![expect(unsafe_code, reason = "changes the data structures of a C library")]

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    ffi::{CStr, c_char, c_int, c_void},
    ptr,
    sync::{Arc, OnceLock, atomic::Ordering},
};

use yara_sys::{YR_OBJECT, YR_OBJECT_ARRAY, YR_OBJECT_STRUCTURE, YR_STRUCTURE_MEMBER};

use crate::{modules, program::PARSING_MODULES};

/// The lists that can have thousands of items, each with the module's functions that read it.
const LONG_LISTS: [(&str, &[&str]); 6] = [
    ("symtab", &[]),
    ("dynsym", &[]),
    ("resources", &["locale", "language"]),
    ("export_details", &["exports", "exports_index"]),
    ("import_details", &["import_rva"]),
    ("delayed_import_details", &["delayed_import_rva"]),
];

type Declare = unsafe extern "C" fn(*mut YR_OBJECT) -> c_int;
type Load = unsafe extern "C" fn(*mut c_void, *mut YR_OBJECT, *mut c_void, usize) -> c_int;

unsafe extern "C" {
    fn yr_object_create(kind: i8, name: *const c_char, parent: *mut YR_OBJECT, new: *mut *mut YR_OBJECT) -> c_int;
    fn yr_object_copy(object: *mut YR_OBJECT, copy: *mut *mut YR_OBJECT) -> c_int;
    fn yr_object_structure_set_member(structure: *mut YR_OBJECT, member: *mut YR_OBJECT) -> c_int;
}

/// The original functions of each of [`PARSING_MODULES`].
static ORIGINALS: OnceLock<[(Declare, Load); PARSING_MODULES.len()]> = OnceLock::new();

thread_local! {
    /// The fields of the scan that this thread runs, or `None` to keep all fields.
    static CURRENT: RefCell<Option<UsedFields>> = const { RefCell::new(None) };
    /// The full declarations of each module, or null until they are needed. They are never freed.
    static TEMPLATES: [Cell<*mut YR_OBJECT>; PARSING_MODULES.len()] = Default::default();
}

/// The parts of modules that some rules read. YARA can refer to a module's field only by its name after a dot.
#[derive(Clone, Debug)]
pub(crate) struct UsedFields {
    constants: Arc<BTreeSet<Vec<u8>>>,
    usage: ModuleUsage,
}

/// Subsets of [`PARSING_MODULES`] and [`LONG_LISTS`], with one bit per item.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ModuleUsage {
    modules: u8,
    lists: u8,
}

impl ModuleUsage {
    pub(crate) fn of(text: &str) -> Self {
        let list_for = |name| LONG_LISTS.iter().position(|(list, readers)| *list == name || readers.contains(&name));
        let modules = (0..PARSING_MODULES.len()).filter(|module| rules::mentions(text, &[PARSING_MODULES[*module]]));
        let add = |bits: u8, index: usize| bits | 1 << index;
        Self { modules: modules.fold(0, add), lists: rules::field_names(text).filter_map(list_for).fold(0, add) }
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self { modules: self.modules | other.modules, lists: self.lists | other.lists }
    }
}

impl UsedFields {
    pub(crate) fn of<'t>(texts: impl Iterator<Item = &'t str> + Clone) -> Self {
        let names = texts.clone().flat_map(rules::field_names).map(str::as_bytes);
        let constants = Arc::new(names.filter(|name| is_constant(name)).map(<[u8]>::to_vec).collect());
        Self { constants, usage: texts.map(ModuleUsage::of).fold(ModuleUsage::default(), ModuleUsage::union) }
    }

    /// Returns the fields for a scan that evaluates only the rules with the given `usage`, or all rules.
    pub(crate) fn limited_to(&self, usage: Option<ModuleUsage>) -> Self {
        Self { constants: Arc::clone(&self.constants), usage: usage.unwrap_or(self.usage) }
    }

    fn omits_module(&self, module: usize) -> bool {
        self.usage.modules & 1 << module == 0
    }
}

fn is_constant(name: &[u8]) -> bool {
    name.first().is_some_and(u8::is_ascii_uppercase)
}

/// Calls `scan`, during which modules may omit what is not in `fields`.
pub(crate) fn with<T>(fields: Option<UsedFields>, scan: impl FnOnce() -> T) -> T {
    if cfg!(feature = "bundled-libyara") {
        ORIGINALS.get_or_init(|| [wrap::<0>(), wrap::<1>(), wrap::<2>(), wrap::<3>(), wrap::<4>()]);
    }
    CURRENT.set(fields);
    let result = scan();
    CURRENT.set(None);
    result
}

/// Replaces a module's functions with those below, and returns the originals.
fn wrap<const MODULE: usize>() -> (Declare, Load) {
    let module = modules::table().find(|(name, _)| *name == PARSING_MODULES[MODULE]);
    let (_, module) = module.expect("the bundled libyara has every module");
    let declare = module.declarations.swap(declare::<MODULE> as Declare as *mut c_void, Ordering::SeqCst);
    let load = module.load.swap(load::<MODULE> as Load as *mut c_void, Ordering::SeqCst);
    // SAFETY: these are the fields' types in C.
    unsafe { (std::mem::transmute::<*mut c_void, Declare>(declare), std::mem::transmute::<*mut c_void, Load>(load)) }
}

unsafe extern "C" fn declare<const MODULE: usize>(root: *mut YR_OBJECT) -> c_int {
    let (original, _) = ORIGINALS.wait()[MODULE];
    // SAFETY: libyara passes a new, empty structure, and a template is a valid structure once it is stored.
    let copy = |template: &Cell<*mut YR_OBJECT>, fields: &UsedFields| unsafe {
        if template.get().is_null() {
            let mut new = ptr::null_mut();
            check(yr_object_copy(root, &raw mut new))?;
            check(original(new))?;
            template.set(new);
        }
        copy_used(template.get(), root, fields)
    };
    match &CURRENT.with_borrow(Clone::clone) {
        // SAFETY: the argument is forwarded unchanged.
        None => unsafe { original(root) },
        Some(fields) if fields.omits_module(MODULE) => 0,
        Some(fields) => TEMPLATES.with(|templates| copy(&templates[MODULE], fields)).err().unwrap_or(0),
    }
}

unsafe extern "C" fn load<const MODULE: usize>(
    context: *mut c_void,
    root: *mut YR_OBJECT,
    data: *mut c_void,
    size: usize,
) -> c_int {
    if CURRENT.with_borrow(|fields| fields.as_ref().is_some_and(|fields| fields.omits_module(MODULE))) {
        return 0;
    }
    let (_, original) = ORIGINALS.wait()[MODULE];
    // SAFETY: the arguments are forwarded unchanged.
    unsafe { original(context, root, data, size) }
}

fn check(code: c_int) -> Result<(), c_int> {
    if code == 0 { Ok(()) } else { Err(code) }
}

/// Copies the members of `template` to `root`, except for unused constants and long lists.
///
/// # Safety
///
/// Both must be valid structures.
unsafe fn copy_used(template: *mut YR_OBJECT, root: *mut YR_OBJECT, fields: &UsedFields) -> Result<(), c_int> {
    // SAFETY: every object has a name, and `root` owns a copy once it is a member.
    unsafe {
        let mut kept = Vec::new();
        for member in members(template) {
            let name = CStr::from_ptr((*member).identifier).to_bytes();
            if !is_constant(name) || fields.constants.contains(name) {
                let list = LONG_LISTS.iter().position(|(list, _)| list.as_bytes() == name);
                kept.push((list, kind(member) == yara_sys::OBJECT_TYPE_ARRAY, member));
            }
        }
        // Searches start at the member that was added last, so add the arrays last.
        kept.sort_by_key(|(list, is_array, _)| (*list, *is_array));
        for (list, _, member) in kept {
            let mut copy = ptr::null_mut();
            if list.is_some_and(|list| fields.usage.lists & 1 << list == 0) {
                // An integer of the same name ends each search for an item at once.
                let integer = i8::try_from(yara_sys::OBJECT_TYPE_INTEGER).expect("object types are small");
                check(yr_object_create(integer, (*member).identifier, ptr::null_mut(), &raw mut copy))?;
            } else {
                check(yr_object_copy(member, &raw mut copy))?;
            }
            set_canary(copy, (*root).canary);
            check(yr_object_structure_set_member(root, copy))?;
        }
    }
    Ok(())
}

/// Gives a declaration and its parts the value by which a scanner recognizes its own objects.
///
/// # Safety
///
/// `object` must be valid, as for the functions below.
unsafe fn set_canary(object: *mut YR_OBJECT, canary: c_int) {
    // SAFETY: a dictionary's prototype and a function's result are at the same offset as an array's prototype.
    unsafe {
        (*object).canary = canary;
        match kind(object) {
            yara_sys::OBJECT_TYPE_STRUCTURE => members(object).for_each(|member| set_canary(member, canary)),
            yara_sys::OBJECT_TYPE_ARRAY | yara_sys::OBJECT_TYPE_DICTIONARY | yara_sys::OBJECT_TYPE_FUNCTION => {
                set_canary((*object.cast::<YR_OBJECT_ARRAY>()).prototype_item, canary);
            }
            _ => {}
        }
    }
}

unsafe fn kind(object: *mut YR_OBJECT) -> u32 {
    // SAFETY: the caller passes a valid object.
    unsafe { (*object).type_.cast_unsigned().into() }
}

unsafe fn members(structure: *mut YR_OBJECT) -> impl Iterator<Item = *mut YR_OBJECT> {
    // SAFETY: the members are a linked list that ends with a null pointer.
    let read = |member: *mut YR_STRUCTURE_MEMBER| unsafe { member.as_ref().copied() };
    // SAFETY: the caller passes a valid structure.
    let first = read(unsafe { (*structure.cast::<YR_OBJECT_STRUCTURE>()).members });
    std::iter::successors(first, move |member| read(member.next)).map(|member| member.object)
}
