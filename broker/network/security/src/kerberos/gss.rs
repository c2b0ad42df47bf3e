//! Safe wrappers for the GSS-API (RFC 2744) of MIT Kerberos.
//!
//! The library is loaded on first use, so that the binary runs without it. Each wrapper owns its handle. Apart from
//! `wrap` and `unwrap`, the calls can block on files, DNS or the KDC.
#![expect(unsafe_code, reason = "this module calls a C library")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::fmt;
use std::marker::PhantomData;
use std::ptr::{null, null_mut};
use std::sync::OnceLock;

const LIBRARY: &CStr = c"libgssapi_krb5.so.2";

/// The Kerberos mechanism and its name types (RFC 1964).
const KERBEROS: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
const PRINCIPAL_NAME: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01");
const SERVICE_NAME: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04");

/// The bits of a major status.
const ERROR_BITS: u32 = 0xffff_0000;
const CONTINUE_NEEDED: u32 = 1;

/// Mutual authentication, sequence checks and integrity (RFC 4752, section 3.1).
const CONTEXT_FLAGS: u32 = 2 | 8 | 32;

/// The minor status of the Kerberos error code 0 (`ERROR_TABLE_BASE_krb5`).
const KERBEROS_ERROR_BASE: u32 = 0x96c7_3a00;

type Handle = *mut c_void;
type Release = unsafe extern "C" fn(&mut u32, &mut Handle) -> u32;
/// An optional parameter that is always null here.
type Unused = *const c_void;

#[repr(C)]
struct Oid {
    length: u32,
    bytes: *const u8,
}

impl Oid {
    const fn new(bytes: &'static [u8]) -> Self {
        Self { length: bytes.len() as u32, bytes: bytes.as_ptr() }
    }
}

/// The layout of both `gss_buffer_desc` and `gss_OID_set_desc`.
#[repr(C)]
struct Slice<'a, T> {
    length: usize,
    items: *const T,
    lifetime: PhantomData<&'a [T]>,
}

impl<'a, T> Slice<'a, T> {
    fn new(items: &'a [T]) -> Self {
        Self { length: items.len(), items: items.as_ptr(), lifetime: PhantomData }
    }
}

/// A buffer that the library allocates.
#[repr(C)]
struct Output {
    length: usize,
    bytes: *const u8,
}

/// `gss_key_value_set_desc`
#[repr(C)]
struct Store {
    count: u32,
    pairs: *const [*const c_char; 2],
}

unsafe extern "C" {
    fn dlopen(name: *const c_char, flags: c_int) -> Handle;
    fn dlsym(library: Handle, name: *const c_char) -> Handle;
    fn dlerror() -> *const c_char;
}

/// Declares the library's functions. Each also takes the minor status first, and returns the major status.
macro_rules! functions {
    ($($name:ident($($parameter:ty),*);)*) => {
        #[allow(clippy::type_complexity, reason = "the C interface defines the signatures")]
        #[derive(Debug)]
        struct Library {
            $($name: unsafe extern "C" fn(&mut u32, $($parameter),*) -> u32,)*
        }

        impl Library {
            fn open() -> Option<Self> {
                const RTLD_NOW: c_int = 2;
                // SAFETY: The name is a C string, and the library's initializers have no preconditions.
                let library = unsafe { dlopen(LIBRARY.as_ptr(), RTLD_NOW) };
                if library.is_null() {
                    return None;
                }
                Some(Self {$($name: {
                    type Function = unsafe extern "C" fn(&mut u32, $($parameter),*) -> u32;
                    let name = CString::new(stringify!($name)).ok()?;
                    // SAFETY: The library is never closed, and the signature is that of its C header.
                    unsafe { std::mem::transmute::<Handle, Option<Function>>(dlsym(library, name.as_ptr()))? }
                },)*})
            }
        }
    };
}

functions! {
    gss_import_name(&Slice<'_, u8>, &Oid, &mut Handle);
    gss_canonicalize_name(Handle, &Oid, &mut Handle);
    gss_display_name(Handle, &mut Output, Unused);
    gss_display_status(u32, c_int, Unused, &mut u32, &mut Output);
    gss_acquire_cred_from(Handle, u32, &Slice<'_, Oid>, c_int, Option<&Store>, &mut Handle, Unused, Unused);
    gss_init_sec_context(
        Handle, &mut Handle, Handle, &Oid, u32, u32, Unused, &Slice<'_, u8>, Unused, &mut Output, Unused, Unused
    );
    gss_accept_sec_context(
        &mut Handle, Handle, &Slice<'_, u8>, Unused, &mut Handle, Unused, &mut Output, Unused, Unused, Unused
    );
    gss_wrap(Handle, c_int, u32, &Slice<'_, u8>, Unused, &mut Output);
    gss_unwrap(Handle, &Slice<'_, u8>, &mut Output, Unused, Unused);
    gss_delete_sec_context(&mut Handle, Unused);
    gss_release_buffer(&mut Output);
    gss_release_cred(&mut Handle);
    gss_release_name(&mut Handle);
}

/// Calls a function of the library, and converts its status to whether the operation is complete.
macro_rules! call {
    ($library:expr, $name:ident($($argument:expr),* $(,)?)) => {{
        let library = $library;
        let mut minor = 0;
        // SAFETY: Each handle is null or owned by a live wrapper of its type. All other pointers are null where the
        // parameter is optional, or borrowed for the call. The library copies what it retains.
        let major = unsafe { (library.$name)(&mut minor, $($argument),*) };
        library.check(major, minor)
    }};
}

impl Library {
    fn get() -> Result<&'static Self, KerberosError> {
        static LOADED: OnceLock<Library> = OnceLock::new();
        if let Some(library) = LOADED.get() {
            return Ok(library);
        }
        if let Some(library) = Self::open() {
            return Ok(LOADED.get_or_init(|| library));
        }
        // SAFETY: `dlerror` returns null, or a C string that is valid until this thread's next call.
        let reason = unsafe {
            let text = dlerror();
            if text.is_null() { LIBRARY } else { CStr::from_ptr(text) }
        };
        Err(KerberosError::new(format!(
            "cannot load the MIT Kerberos library ({}); GSSAPI needs a dynamically linked Linux build of \
             Barnabas, and the package libgssapi-krb5-2 (Debian, Ubuntu) or krb5-libs (RHEL, Fedora)",
            reason.to_string_lossy()
        )))
    }

    fn check(&self, major: u32, minor: u32) -> Result<bool, KerberosError> {
        const MAJOR: c_int = 1;
        const MINOR: c_int = 2;
        if major & ERROR_BITS == 0 {
            return Ok(major & CONTINUE_NEEDED == 0);
        }
        let describe = |status, kind| {
            // SAFETY: The mechanism is optional, and the other pointers are references.
            let (_, text) = self.with_output(|text| unsafe {
                (self.gss_display_status)(&mut 0, status, kind, null(), &mut 0, text)
            });
            String::from_utf8_lossy(&text).into_owned()
        };
        let code = u8::try_from(minor.wrapping_sub(KERBEROS_ERROR_BASE)).ok();
        // The library renumbers a mechanism's minor status of 0, so only the text shows that it has no details.
        let details = describe(minor, MINOR);
        let has_details = minor != 0 && !["", "Success"].contains(&details.as_str());
        let message = if has_details { details } else { describe(major, MAJOR) };
        Err(KerberosError { message, code })
    }

    /// Lets `fill` pass an output buffer to the library, and returns its result and a copy of the buffer.
    fn with_output<T>(&self, fill: impl FnOnce(&mut Output) -> T) -> (T, Vec<u8>) {
        let mut output = Output { length: 0, bytes: null() };
        let result = fill(&mut output);
        if output.bytes.is_null() {
            return (result, Vec::new());
        }
        // SAFETY: The library has allocated `length` bytes, which are copied before they are released.
        unsafe {
            let bytes = std::slice::from_raw_parts(output.bytes, output.length).to_vec();
            (self.gss_release_buffer)(&mut 0, &mut output);
            (result, bytes)
        }
    }
}

/// A failed Kerberos operation. The message contains no keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosError {
    message: String,
    /// The error code of RFC 4120, section 7.5.9. The library's own codes start at 128.
    pub(super) code: Option<u8>,
}

impl KerberosError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), code: None }
    }
}

impl fmt::Display for KerberosError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for KerberosError {}

/// A handle, which is null until the library sets it, and the function that releases it.
#[derive(Debug)]
struct Owned {
    handle: Handle,
    release: Release,
}

// SAFETY: The library allows any thread to use a handle, as long as only one does so at a time.
unsafe impl Send for Owned {}

impl Owned {
    fn new(release: Release) -> Self {
        Self { handle: null_mut(), release }
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        if !self.handle.is_null() {
            // SAFETY: The handle is valid, and has the type that `release` expects.
            unsafe { (self.release)(&mut 0, &mut self.handle) };
        }
    }
}

/// The name of a client or a service.
#[derive(Debug)]
pub(super) struct Name(Owned);

impl Name {
    /// Parses a principal. Without `@`, it is in the default realm.
    pub(super) fn principal(principal: &str) -> Result<Self, KerberosError> {
        let library = Library::get()?;
        let parsed = Self::import(principal, &PRINCIPAL_NAME)?;
        let mut name = Owned::new(library.gss_release_name);
        call!(library, gss_canonicalize_name(parsed.0.handle, &KERBEROS, &mut name.handle))?;
        Ok(Self(name))
    }

    /// Names a service, whose host and realm the library resolves as `krb5.conf` specifies.
    pub(super) fn service(service: &str, host: &str) -> Result<Self, KerberosError> {
        Self::import(&format!("{service}@{host}"), &SERVICE_NAME)
    }

    fn import(text: &str, kind: &Oid) -> Result<Self, KerberosError> {
        let library = Library::get()?;
        let mut name = Owned::new(library.gss_release_name);
        call!(library, gss_import_name(&Slice::new(text.as_bytes()), kind, &mut name.handle))?;
        Ok(Self(name))
    }

    /// Returns the principal with its realm.
    pub(super) fn text(&self) -> Result<String, KerberosError> {
        let library = Library::get()?;
        let (result, text) = library
            .with_output(|text| call!(library, gss_display_name(self.0.handle, text, null())));
        result?;
        // A lossy conversion could give two principals the same name.
        String::from_utf8(text).map_err(|_| KerberosError::new("the principal is not valid UTF-8"))
    }
}

/// The side of the exchange that uses a credential.
#[derive(Clone, Copy, Debug)]
pub(super) enum Usage {
    Initiate = 1,
    Accept = 2,
}

/// The keys of a service or the tickets of a client.
#[derive(Debug)]
pub(super) struct Credentials(Owned);

impl Credentials {
    /// Loads the credentials of `name`, or else of the default principal. `store` has the locations of the keytab and
    /// the caches.
    pub(super) fn acquire(
        name: Option<&Name>,
        usage: Usage,
        store: &[(&CStr, String)],
    ) -> Result<Self, KerberosError> {
        let library = Library::get()?;
        let values: Result<Vec<_>, _> =
            store.iter().map(|(_, value)| CString::new(value.as_str())).collect();
        let values = values.map_err(|_| KerberosError::new("a path contains a NUL character"))?;
        let pairs: Vec<_> = store
            .iter()
            .zip(&values)
            .map(|((key, _), value)| [key.as_ptr(), value.as_ptr()])
            .collect();
        let store = Store { count: pairs.len() as u32, pairs: pairs.as_ptr() };
        let mut credentials = Owned::new(library.gss_release_cred);
        call!(
            library,
            gss_acquire_cred_from(
                name.map_or(null_mut(), |name| name.0.handle),
                0,
                &Slice::new(&[KERBEROS]),
                usage as c_int,
                (store.count > 0).then_some(&store),
                &mut credentials.handle,
                null(),
                null(),
            )
        )?;
        Ok(Self(credentials))
    }
}

/// The security context of one exchange.
#[derive(Debug)]
pub(super) struct Context {
    library: &'static Library,
    handle: Handle,
}

// SAFETY: The library allows any thread to use a context, as long as only one does so at a time.
unsafe impl Send for Context {}

impl Context {
    pub(super) fn new() -> Result<Self, KerberosError> {
        Ok(Self { library: Library::get()?, handle: null_mut() })
    }

    /// Returns the client's first token if `token` is empty, and afterwards verifies the server's token.
    pub(super) fn initiate(
        &mut self,
        credentials: &Credentials,
        server: &Name,
        token: &[u8],
    ) -> Result<Vec<u8>, KerberosError> {
        let library = self.library;
        let (result, response) = library.with_output(|response| {
            call!(
                library,
                gss_init_sec_context(
                    credentials.0.handle,
                    &mut self.handle,
                    server.0.handle,
                    &KERBEROS,
                    CONTEXT_FLAGS,
                    0,
                    null(),
                    &Slice::new(token),
                    null(),
                    response,
                    null(),
                    null(),
                )
            )
        });
        result.map(|_| response)
    }

    /// Verifies a client's token. Returns its principal and the response, which is empty without mutual authentication.
    pub(super) fn accept(
        &mut self,
        credentials: &Credentials,
        token: &[u8],
    ) -> Result<(String, Vec<u8>), KerberosError> {
        let library = self.library;
        let mut client = Owned::new(library.gss_release_name);
        let (is_complete, response) = library.with_output(|response| {
            call!(
                library,
                gss_accept_sec_context(
                    &mut self.handle,
                    credentials.0.handle,
                    &Slice::new(token),
                    null(),
                    &mut client.handle,
                    null(),
                    response,
                    null(),
                    null(),
                    null(),
                )
            )
        });
        if !is_complete? {
            return Err(KerberosError::new("the token is not a complete Kerberos request"));
        }
        Ok((Name(client).text()?, response))
    }

    /// Signs a message without encrypting it. Fails unless the context is established.
    pub(super) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, KerberosError> {
        let (result, token) = self.library.with_output(|token| {
            call!(self.library, gss_wrap(self.handle, 0, 0, &Slice::new(message), null(), token))
        });
        result.map(|_| token)
    }

    /// Verifies a signed message and returns its contents. Fails unless the context is established.
    pub(super) fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        // The library rotates the bytes of some tokens in place (RFC 4121, section 4.2.5).
        let mut copy = token.to_vec();
        let token = Slice { length: copy.len(), items: copy.as_mut_ptr(), lifetime: PhantomData };
        let (result, message) = self.library.with_output(|message| {
            call!(self.library, gss_unwrap(self.handle, &token, message, null(), null()))
        });
        result.map(|_| message)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if !self.handle.is_null() {
            // SAFETY: The handle is a valid context, and the output token is optional.
            unsafe { (self.library.gss_delete_sec_context)(&mut 0, &mut self.handle, null()) };
        }
    }
}
