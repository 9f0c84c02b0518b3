//! Keeps libyara's modules from storing fields that no rule reads.
//!
//! A module stores each symbol, import and resource of a file as a tree of heap objects, and finds each field by
//! comparing its name with hundreds of others. That takes far longer than parsing the file. A module ignores a field that
//! it cannot find, so the unused constants and long lists are removed just before it parses.
//!
//! This relies on the modules' source, so it applies only to the bundled libyara. Self-checks use all fields.
#![expect(unsafe_code, reason = "changes the data structures of a C library")]

use std::{
    cell::RefCell,
    collections::BTreeSet,
    ffi::{CStr, c_char, c_int, c_void},
    ptr,
    sync::{Arc, OnceLock},
};

use yara_sys::{OBJECT_TYPE_INTEGER, YR_OBJECT, YR_OBJECT_STRUCTURE, YR_STRUCTURE_MEMBER};

use crate::modules::{self, Load};

const MODULES: [&CStr; 2] = [c"elf", c"pe"];

/// The lists that can have thousands of items, each with the module's functions that read it.
const LONG_LISTS: [(&CStr, &[&str]); 6] = [
    (c"symtab", &[]),
    (c"dynsym", &[]),
    (c"resources", &["locale", "language"]),
    (c"export_details", &["exports", "exports_index"]),
    (c"import_details", &["import_rva"]),
    (c"delayed_import_details", &["delayed_import_rva"]),
];

unsafe extern "C" {
    fn yr_object_create(kind: i8, name: *const c_char, parent: *mut YR_OBJECT, new: *mut *mut YR_OBJECT) -> c_int;
    fn yr_object_destroy(object: *mut YR_OBJECT);
    fn yr_free(block: *mut c_void);
}

/// The original `load` function of each of `MODULES`.
static LOADS: OnceLock<[Option<Load>; MODULES.len()]> = OnceLock::new();

thread_local! {
    /// The fields of the program that this thread runs, or `None` to keep all fields.
    static CURRENT: RefCell<Option<UsedFields>> = const { RefCell::new(None) };
}

/// The constants and long lists that some rules read. YARA can refer to a module's field only by its name after a dot.
#[derive(Clone, Debug)]
pub(crate) struct UsedFields {
    constants: Arc<BTreeSet<Vec<u8>>>,
    lists: UsedLists,
}

/// A subset of `LONG_LISTS`, with one bit for each.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UsedLists(u8);

impl UsedLists {
    pub(crate) const ALL: Self = Self(u8::MAX);

    pub(crate) fn of(text: &str) -> Self {
        let list_for = |name: &str| {
            LONG_LISTS.iter().position(|(list, readers)| list.to_bytes() == name.as_bytes() || readers.contains(&name))
        };
        Self(rules::field_names(text).filter_map(list_for).fold(0, |bits, list| bits | 1 << list))
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl UsedFields {
    pub(crate) fn of<'t>(texts: impl Iterator<Item = &'t str> + Clone) -> Self {
        let names = texts.clone().flat_map(rules::field_names).map(str::as_bytes);
        let constants = Arc::new(names.filter(|name| is_constant(name)).map(<[u8]>::to_vec).collect());
        Self { constants, lists: texts.map(UsedLists::of).fold(UsedLists::default(), UsedLists::union) }
    }

    /// Returns the fields for a scan that evaluates only some of the rules, which read `lists`.
    pub(crate) fn limited_to(&self, lists: UsedLists) -> Self {
        Self { constants: Arc::clone(&self.constants), lists: UsedLists(self.lists.0 & lists.0) }
    }
}

fn is_constant(name: &[u8]) -> bool {
    name.first().is_some_and(u8::is_ascii_uppercase)
}

/// Calls `scan`, during which modules may omit what is not in `fields`. Every libyara scan must go through this function,
/// so that none runs while the first call changes the table of modules.
pub(crate) fn with<T>(fields: Option<UsedFields>, scan: impl FnOnce() -> T) -> T {
    if cfg!(feature = "bundled-libyara") {
        LOADS.get_or_init(|| [replace_load::<0>(), replace_load::<1>()]);
    }
    CURRENT.set(fields);
    let result = scan();
    CURRENT.set(None);
    result
}

fn replace_load<const MODULE: usize>() -> Option<Load> {
    let (_, module) = modules::table().find(|(name, _)| *name == MODULES[MODULE])?;
    // SAFETY: the table is writable, and only scans read `load`.
    unsafe { (*module).load.replace(load::<MODULE>) }
}

unsafe extern "C" fn load<const MODULE: usize>(
    context: *mut c_void,
    root: *mut YR_OBJECT_STRUCTURE,
    data: *mut c_void,
    size: usize,
) -> c_int {
    let original = LOADS.wait()[MODULE].expect("this function replaced the original");
    // SAFETY: libyara passes the module's newly declared fields, and the arguments are forwarded unchanged.
    unsafe {
        CURRENT.with_borrow(|fields| fields.iter().for_each(|fields| prune(root, fields)));
        original(context, root, data, size)
    }
}

/// Removes the unused constants and long lists, and moves the other long lists to the front, where searches start.
///
/// # Safety
///
/// `root` must be a valid structure, and nothing else may point to its members.
unsafe fn prune(root: *mut YR_OBJECT_STRUCTURE, fields: &UsedFields) {
    let (mut used_lists, mut unused_lists) = (Vec::<*mut YR_STRUCTURE_MEMBER>::new(), Vec::new());
    // SAFETY: the members are a linked list that owns its objects. A member is unlinked before it is freed or moved.
    unsafe {
        let mut link = &raw mut (*root).members;
        while !(*link).is_null() {
            let member = *link;
            let name = CStr::from_ptr((*(*member).object).identifier);
            let list = LONG_LISTS.iter().position(|(list, _)| *list == name);
            if list.is_none() && (!is_constant(name.to_bytes()) || fields.constants.contains(name.to_bytes())) {
                link = &raw mut (*member).next;
                continue;
            }
            *link = (*member).next;
            if list.is_some_and(|list| fields.lists.0 & 1 << list != 0) {
                used_lists.push(member);
            } else {
                unused_lists.extend(list.map(|list| LONG_LISTS[list].0));
                yr_object_destroy((*member).object);
                yr_free(member.cast());
            }
        }
        for member in used_lists {
            (*member).next = std::mem::replace(&mut (*root).members, member);
        }
        // An integer of the same name ends each search for an item at once. Without it, the search only takes longer.
        for name in unused_lists {
            let integer = i8::try_from(OBJECT_TYPE_INTEGER).expect("object types are small");
            yr_object_create(integer, name.as_ptr(), root.cast(), ptr::null_mut());
        }
    }
}
