//! A wrapper around libyara's C compiler API.
//!
//! The `yara` crate hides 4 things that the `yara` command needs: warnings for a source that compiles, the rule that a
//! message refers to, strict checking of escapes, and statistics.
#![expect(unsafe_code, reason = "calls a C library")]

use std::{
    ffi::{CStr, CString, c_char, c_int, c_void},
    mem, ptr,
};

use yara::Yara;
use yara_sys::{YR_COMPILER, YR_RULE, YR_RULES_STATS};

use crate::{Message, Variable};

pub(crate) struct RawCompiler {
    /// libyara's compiler. The pointer is valid until this wrapper is dropped.
    compiler: *mut YR_COMPILER,
    _library: Yara,
}

/// Size of the table of a rule's pattern names. libyara has 10,000 buckets, and spends a tenth of its time on clearing
/// them after each rule.
const PATTERN_NAME_BUCKETS: c_int = 509;
/// Initial size of each of a compiler's buffers, relative to the rule text. libyara starts with 1 MiB each, and zeroing
/// those takes longer than compiling a small file. A full buffer is doubled.
const BUFFER_BYTES_PER_TEXT_BYTE: usize = 2;
const MIN_BUFFER_BYTES: usize = 32 << 10;

unsafe extern "C" {
    fn yr_hash_table_create(buckets: c_int, table: *mut *mut yara_sys::YR_HASH_TABLE) -> c_int;
    fn yr_hash_table_destroy(table: *mut yara_sys::YR_HASH_TABLE, free_value: *const c_void);
}

impl RawCompiler {
    /// Creates a compiler for about `text_bytes` bytes of rules. It reads no include files.
    pub(crate) fn new(text_bytes: usize, strict_escape: bool) -> Result<Self, String> {
        let library = Yara::new().map_err(|error| format!("failed to initialize libyara: {}", error.kind))?;
        let mut compiler = ptr::null_mut();
        let buffer_bytes = text_bytes.saturating_mul(BUFFER_BYTES_PER_TEXT_BYTE).max(MIN_BUFFER_BYTES);
        // SAFETY: libyara is initialised, and the pointers are used only after a successful call. The replaced table is
        // empty, and no buffer has been allocated.
        unsafe {
            succeeded(yara_sys::yr_compiler_create(&raw mut compiler), "create a compiler")?;
            yara_sys::yr_compiler_set_include_callback(compiler, None, None, ptr::null_mut());
            (*compiler).strict_escape = strict_escape;
            let arena = &mut *(*compiler).arena;
            arena.initial_buffer_size = arena.initial_buffer_size.min(buffer_bytes as yara_sys::size_t);
            let mut table = ptr::null_mut();
            if yr_hash_table_create(PATTERN_NAME_BUCKETS, &raw mut table) == 0 {
                yr_hash_table_destroy(std::mem::replace(&mut (*compiler).strings_table, table), ptr::null());
            }
        }
        Ok(Self { compiler, _library: library })
    }

    pub(crate) fn define(&mut self, name: &str, value: &Variable) -> Result<(), String> {
        let (compiler, identifier) = (self.compiler, c_string(name)?);
        let identifier = identifier.as_ptr();
        // SAFETY: libyara copies both strings.
        let code = unsafe {
            match value {
                Variable::Integer(value) => yara_sys::yr_compiler_define_integer_variable(compiler, identifier, *value),
                Variable::Float(value) => yara_sys::yr_compiler_define_float_variable(compiler, identifier, *value),
                Variable::Boolean(value) => {
                    yara_sys::yr_compiler_define_boolean_variable(compiler, identifier, c_int::from(*value))
                }
                Variable::Text(value) => {
                    yara_sys::yr_compiler_define_string_variable(compiler, identifier, value.as_ptr())
                }
            }
        };
        succeeded(code, &format!("define the variable {name}"))
    }

    /// Compiles a source and returns its messages. The compiler is returned only if there were no errors, because
    /// libyara does not allow a compiler to be used after an error.
    pub(crate) fn add(self, namespace: &str, text: &str) -> Result<(Option<Self>, Vec<Message>), String> {
        let (namespace, text) = (c_string(namespace)?, c_string(text)?);
        let mut messages = Vec::<Message>::new();
        // SAFETY: the callback is removed before `messages` is used again.
        let errors = unsafe {
            yara_sys::yr_compiler_set_callback(self.compiler, Some(collect), (&raw mut messages).cast());
            let errors = yara_sys::yr_compiler_add_string(self.compiler, text.as_ptr(), namespace.as_ptr());
            yara_sys::yr_compiler_set_callback(self.compiler, None, ptr::null_mut());
            errors
        };
        Ok(((errors == 0).then_some(self), messages))
    }

    /// Finishes compiling and returns statistics on the compiled rules.
    pub(crate) fn statistics(self) -> Result<YR_RULES_STATS, String> {
        let mut rules = ptr::null_mut();
        // SAFETY: no source had an error, `rules` is used only after a successful call, and the statistics are numbers.
        unsafe {
            succeeded(yara_sys::yr_compiler_get_rules(self.compiler, &raw mut rules), "finish compiling")?;
            let mut statistics: YR_RULES_STATS = mem::zeroed();
            let code = yara_sys::yr_rules_get_stats(rules, &raw mut statistics);
            yara_sys::yr_rules_destroy(rules);
            succeeded(code, "compute statistics").map(|()| statistics)
        }
    }
}

impl Drop for RawCompiler {
    fn drop(&mut self) {
        // SAFETY: this is the pointer's last use, and `_library` is dropped afterwards.
        unsafe { yara_sys::yr_compiler_destroy(self.compiler) }
    }
}

unsafe extern "C" fn collect(
    level: c_int,
    _file: *const c_char,
    line: c_int,
    rule: *const YR_RULE,
    text: *const c_char,
    messages: *mut c_void,
) {
    // SAFETY: `messages` points to the vector that `add` registered with this callback. libyara passes C strings, and
    // either a rule or null.
    unsafe {
        let string = |pointer| CStr::from_ptr(pointer).to_string_lossy().trim().to_owned();
        let rule = rule.as_ref().map(YR_RULE::get_identifier).filter(|name| !name.is_null());
        (*messages.cast::<Vec<Message>>()).push(Message {
            is_error: u32::try_from(level) == Ok(yara_sys::YARA_ERROR_LEVEL_ERROR),
            line: usize::try_from(line).unwrap_or_default(),
            rule: rule.map(string),
            text: string(text),
        });
    }
}

fn c_string(text: &str) -> Result<CString, String> {
    CString::new(text).map_err(|_| "the rules contain a NUL byte".to_owned())
}

fn succeeded(code: c_int, operation: &str) -> Result<(), String> {
    if code == 0 { Ok(()) } else { Err(format!("libyara failed to {operation} (error {code})")) }
}
