//! The `isthmus-agent` binary. The library documentation describes the agent.

/// Messages and views are allocated on one thread and freed on another. The allocator of glibc
/// takes locks for this.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    agent_agent::commands::main()
}
