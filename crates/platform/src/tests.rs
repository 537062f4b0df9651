//! The behaviour that both forms share. Each test calls every item, so the forms cannot drift apart.

macro_rules! tests_of {
    ($name:ident, $($form:tt)+) => {
        mod $name {
            use std::fs::{self, File};
            use std::io::{self, IoSlice};

            use $($form)+ as form;

            #[test]
            fn a_connection_works_with_a_limit_on_unacknowledged_bytes() -> io::Result<()> {
                use std::io::{Read, Write};
                let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
                let mut socket = std::net::TcpStream::connect(listener.local_addr()?)?;
                for limit in [Some(std::time::Duration::from_secs(9)), None] {
                    form::limit_unacknowledged(std::os::fd::AsFd::as_fd(&socket), limit)?;
                }
                socket.write_all(b"sent")?;
                let mut received = [0; 4];
                listener.accept()?.0.read_exact(&mut received)?;
                assert_eq!(&received, b"sent");
                Ok(())
            }

            #[test]
            fn a_file_has_what_was_written_in_pieces() -> io::Result<()> {
                let stored = tempfile::NamedTempFile::new()?;
                let file = stored.as_file();
                let is_allocated = form::allocate(file, 9)?;
                assert_eq!(file.metadata()?.len(), if is_allocated { 9 } else { 0 });
                let mut pieces = [&b""[..], b"dur", b"", b"able"].map(IoSlice::new);
                let (mut left, mut offset) = (&mut pieces[..], 2);
                while !left.is_empty() {
                    let count = form::write_vectored_at(file, offset, left)?;
                    IoSlice::advance_slices(&mut left, count);
                    offset += count as u64;
                }
                form::forget_cached(file, 0, 0)?;
                let (file, mut read) = (stored.reopen()?, [0; 20]);
                assert!(!form::is_opened_once(&file));
                let count = form::UncachedReads::of(&file).read_at(&file, 1, &mut read)?;
                assert_eq!(&read[..count], b"\0durable");
                if form::punch_hole(&file, 2, 3).is_ok() {
                    assert_eq!(std::fs::read(stored.path())?, b"\0\0\0\0\0able");
                }
                Ok(())
            }

            #[test]
            fn an_unnamed_file_is_not_listed_and_a_missing_folder_has_no_quota() -> io::Result<()> {
                let folder = tempfile::tempdir()?;
                let _file = form::create_unnamed(folder.path());
                assert_eq!(fs::read_dir(folder.path())?.count(), 0);
                assert_eq!(form::quota_free_bytes(&folder.path().join("absent")), None);
 assert!(!form::may_hide_quota(&folder.path().join("absent")));
                Ok(())
            }

            #[test]
            fn a_lock_shows_only_while_it_is_held() -> io::Result<()> {
                let folder = tempfile::tempdir()?;
                let path = folder.path().join("LOCK");
                assert!(!form::is_locked(&path));
                let file = File::create(&path)?;
                assert!(!form::is_locked(&path));
                file.try_lock()?;
                assert!(form::is_locked(&path));
                file.unlock()?;
                assert!(!form::is_locked(&path));
                fs::remove_file(path)
            }

            #[test]
            fn the_clock_and_the_processor_time_advance() {
                let busy_us = || form::usage().cpu_user_us + form::usage().cpu_system_us;
                let (began, used_us) = (form::monotonic(), busy_us());
                while busy_us() <= used_us {}
                assert!(form::monotonic() > began);
                assert!(form::descriptor_count() >= Some(3));
            }

            #[test]
            fn memory_is_known_as_a_whole_or_not_at_all() {
                let memory = form::memory();
                let sizes = [
                    memory.free_bytes,
                    memory.resident_bytes,
                    form::anonymous_bytes().unwrap_or(0),
                    form::usable_bytes(),
                    form::machine_bytes(),
                ];
                assert_eq!(sizes.map(|it| it > 0), [memory.total_bytes > 0; 5]);
                assert!(form::cgroup_bytes().is_none_or(|it| it >= form::usable_bytes()));
            }

            #[test]
            fn the_optional_calls_work_or_say_that_they_are_missing() -> io::Result<()> {
                match form::boot_id() {
                    Ok(id) => assert_eq!(id, form::boot_id()?),
                    Err(error) => assert_eq!(error.kind(), io::ErrorKind::Unsupported),
                }
                let mut map = memmap2::MmapMut::map_anon(1)?;
                if form::make_writable(&map) {
                    map[0] = 1;
                }
                if let Some(mut pages) = form::HugePages::new() {
                    pages.update(0, 0, false);
                }
                assert!(!form::is_off_network(&io::ErrorKind::TimedOut.into()));
                form::share_libc_arena();
                form::lower_thread_priority()
            }
        }
    };
}

tests_of!(selected, crate);
#[cfg(all(target_os = "linux", not(feature = "portable")))]
tests_of!(portable, crate::portable);
