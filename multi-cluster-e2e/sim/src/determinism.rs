//! Makes a process deterministic: random numbers follow from the seed, and the date stands still.
//!
//! This module replaces `getrandom`, `syscall` and `clock_gettime` of the C library in every
//! program that links this crate, because the linker prefers a program's own symbols to those of
//! shared libraries. They behave as usual until [`enable`] is called. Hash maps, tokio's `select!`,
//! retry jitter and election timeouts all get their randomness from `getrandom`.

#![allow(
    unsafe_code,
    reason = "replacing functions of the C library needs foreign function declarations"
)]

use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering};

use nix::libc::{self, c_int, c_long, c_uint, c_void, clockid_t, size_t, ssize_t, timespec};

/// The date in every simulation: 2030-01-01T00:00:00Z.
pub const START_UNIX_SECONDS: i64 = 1_893_456_000;

static ENABLED: AtomicBool = AtomicBool::new(false);
static STATE: AtomicU64 = AtomicU64::new(0);

/// From now on, random numbers follow from `seed` and the date is [`START_UNIX_SECONDS`]. Only
/// tokio's clock moves. This lasts until the process ends; only one thread may use random numbers.
pub fn enable(seed: u64) {
    STATE.store(seed, Ordering::SeqCst);
    ENABLED.store(true, Ordering::SeqCst);
}

/// The next number of SplitMix64 (Steele, Lea, Flood 2014).
fn next_random() -> u64 {
    const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
    let mut z = STATE.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Replaces `getrandom(2)`.
#[unsafe(no_mangle)]
extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    if !ENABLED.load(Ordering::Relaxed) {
        // SAFETY: the arguments are passed on unchanged.
        let got = unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) };
        return ssize_t::try_from(got).unwrap_or(-1);
    }
    fill(buffer, length)
}

/// Fills `buffer` with random bytes.
fn fill(buffer: *mut c_void, length: size_t) -> ssize_t {
    if length == 0 {
        return 0;
    }

    // SAFETY: as for `getrandom`, `buffer` is valid for writes of `length` bytes.
    let bytes = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    for chunk in bytes.chunks_mut(8) {
        let random = next_random().to_le_bytes();
        for (byte, random) in chunk.iter_mut().zip(random) {
            *byte = random;
        }
    }

    ssize_t::try_from(length).unwrap_or(ssize_t::MAX)
}

/// Replaces `clock_gettime(2)`.
#[unsafe(no_mangle)]
extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    if !ENABLED.load(Ordering::Relaxed) {
        // SAFETY: the arguments are passed on unchanged.
        let failed = unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) };
        return c_int::try_from(failed).unwrap_or(-1);
    }

    // SAFETY: as for `clock_gettime`, `time` is valid for a write.
    unsafe {
        time.write(timespec {
            tv_sec: START_UNIX_SECONDS,
            tv_nsec: 0,
        })
    };
    0
}

type Syscall = extern "C" fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long;

/// The C library's `syscall`; null until its first use.
static REAL: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());

/// Replaces `syscall(2)`. It is declared with variable arguments, which Linux passes like fixed
/// ones; unused arguments are ignored.
#[unsafe(no_mangle)]
extern "C" fn syscall(
    number: c_long,
    a: c_long,
    b: c_long,
    c: c_long,
    d: c_long,
    e: c_long,
    f: c_long,
) -> c_long {
    if number == libc::SYS_getrandom && ENABLED.load(Ordering::Relaxed) {
        let length = size_t::try_from(b).unwrap_or_default();
        let buffer = std::ptr::with_exposed_provenance_mut(usize::try_from(a).unwrap_or_default());
        return c_long::try_from(fill(buffer, length)).unwrap_or(c_long::MAX);
    }

    let mut real = REAL.load(Ordering::Relaxed);
    if real.is_null() {
        // SAFETY: the name is a C string.
        real = unsafe { libc::dlsym(libc::RTLD_NEXT, c"syscall".as_ptr()) };
        REAL.store(real, Ordering::Relaxed);
    }

    // SAFETY: this is the C library's `syscall`, which exists and takes these arguments.
    let real = unsafe { std::mem::transmute::<*mut c_void, Syscall>(real) };
    real(number, a, b, c, d, e, f)
}
