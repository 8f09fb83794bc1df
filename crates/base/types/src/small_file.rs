//! Reads a file that must fit in memory, such as a configuration or a key.

use std::io::{self, ErrorKind, Read};

/// Returns all bytes of `file`, unchanged.
///
/// # Errors
/// [`ErrorKind::FileTooLarge`] if it has more than `bytes_max`. The rest is not read, so it may be endless.
pub fn read_small(file: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if file.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? <= bytes_max {
        return Ok(bytes);
    }
    let limit = if bytes_max.is_multiple_of(1 << 20) {
        format!("{} MiB", bytes_max >> 20)
    } else {
        format!("{} KiB", bytes_max >> 10)
    };
    Err(io::Error::new(ErrorKind::FileTooLarge, format!("the file is larger than {limit}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_whole_up_to_the_limit_and_rejected_beyond_it() {
        assert_eq!(read_small(&[0xff; 1024][..], 1024).unwrap(), [0xff; 1024]);
        assert_eq!(read_small(&[0; 1025][..], 1024).unwrap_err().to_string(), "the file is larger than 1 KiB");
        assert_eq!(read_small(io::repeat(0), 2 << 20).unwrap_err().to_string(), "the file is larger than 2 MiB");
    }
}
