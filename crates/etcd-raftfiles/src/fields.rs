//! The protobuf wire format: the fields of a message one by one, borrowed.

/// What a field holds.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    /// A number, a switch or an enum.
    Varint(u64),
    /// Bytes, text or a message.
    Bytes(&'a [u8]),
}

/// The fields of a message that are still to be read.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    /// Hands each field to `take`, with its number; `None` if the bytes are no message, or `take` refuses a field.
    #[inline]
    pub fn read_all(mut self, mut take: impl FnMut(u64, Value<'a>) -> Option<()>) -> Option<()> {
        while !self.0.is_empty() {
            let (number, value) = self.try_field()?;
            take(number, value)?;
        }
        Some(())
    }

    /// The first field of that number.
    pub fn find(mut self, wanted: u64) -> Option<Value<'a>> {
        std::iter::from_fn(|| self.try_field())
            .find_map(|(number, value)| (number == wanted).then_some(value))
    }

    /// The number in the first field of that number.
    pub fn find_number(self, wanted: u64) -> Option<u64> {
        match self.find(wanted)? {
            Value::Varint(number) => Some(number),
            Value::Bytes(_) => None,
        }
    }

    /// The message in the first field of that number.
    pub fn find_message(self, wanted: u64) -> Option<Self> {
        match self.find(wanted)? {
            Value::Bytes(bytes) => Some(Self(bytes)),
            Value::Varint(_) => None,
        }
    }

    /// `None` if the bytes end too early or are of a kind that no message of etcd's has;
    /// nothing is consumed then.
    pub(crate) fn next_field(&mut self) -> Option<(u64, Value<'a>)> {
        let start = self.0;
        let field = self.try_field();
        if field.is_none() {
            self.0 = start;
        }
        field
    }

    #[inline]
    fn try_field(&mut self) -> Option<(u64, Value<'a>)> {
        let tag = self.next_varint()?;
        let value = match tag & 7 {
            0 => Value::Varint(self.next_varint()?),
            2 => {
                let len = usize::try_from(self.next_varint()?).ok()?;
                let (bytes, rest) = self.0.split_at_checked(len)?;
                self.0 = rest;
                Value::Bytes(bytes)
            }
            _ => return None,
        };
        Some((tag >> 3, value))
    }

    #[inline]
    pub(crate) fn next_varint(&mut self) -> Option<u64> {
        let mut value = 0u64;
        for (position, byte) in self.0.iter().enumerate().take(10) {
            let bits = u64::from(byte & 0x7f);
            if position == 9 && bits > 1 {
                return None; // more than 64 bits
            }
            value |= bits << (7 * position);
            if byte & 0x80 == 0 {
                self.0 = &self.0[position + 1..];
                return Some(value);
            }
        }
        None
    }
}
