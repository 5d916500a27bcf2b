use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn any_bytes_are_read_without_a_panic(bytes in vec(prop_oneof![3 => Just(0), 1 => 0..9_u8], 0..200)) {
        let mut cursor = Cursor::new(bytes.clone().into());
        let mut read = 0;
        while let Ok(true) = cursor.advance() {
            read += HEADER_LEN + cursor.value().len();
        }
        prop_assert!(read <= bytes.len());
    }
}
