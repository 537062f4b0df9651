//! Hashes, including field expiries and shared templates of field names.

use crate::decoder::{Decoder, Each};
use crate::element::Element;
use crate::encoding::{FieldTimes, Packing};
use crate::input::Input;
use crate::malformed::Malformed;
use crate::packed::{self, Packed};

/// The field names of several hashes.
pub(crate) type Template = Vec<Vec<u8>>;

const NO_TIME: Malformed = Malformed::Elements("a field of a hash has an invalid expiry time");
const NO_VALUE: Malformed = Malformed::Elements("a field of a hash has no value");
const NO_TEMPLATE: Malformed = Malformed::Elements("a hash has field names that the file lacks");

impl Decoder {
    /// Reads field names to which later hashes refer (opcode 242 of Redis 8.10).
    pub fn template<I: Input>(&mut self, input: &mut I) -> Result<(), I::Error> {
        let number = input.number()?;
        let names = self.names(input)?;
        self.templates.insert(number, names);
        Ok(())
    }

    /// Reads a count and that many names.
    fn names<I: Input>(&mut self, input: &mut I) -> Result<Template, I::Error> {
        let mut names = Vec::new();
        for _ in 0..input.count()? {
            names.push(self.text(0, input)?.to_vec());
        }
        Ok(names)
    }

    pub(crate) fn fields<I: Input, E: From<I::Error>>(
        &mut self,
        times: FieldTimes,
        input: &mut I,
        each: Each<'_, E>,
    ) -> Result<(), E> {
        if matches!(times, FieldTimes::Relative) && !self.is_paused() {
            self.progress.first_time_ms = u64::from_le_bytes(input.array()?);
        }
        let first = self.progress.first_time_ms;
        while self.next_unit(input)? {
            let in_front = match times {
                FieldTimes::Absolute => input.number()?,
                FieldTimes::Relative => match input.number()? {
                    0 => 0,
                    distance => first.saturating_add(distance - 1),
                },
                FieldTimes::None | FieldTimes::Behind => 0,
            };
            self.text(0, input)?;
            self.text(1, input)?;
            let behind = match times {
                FieldTimes::Behind => u64::try_from(i64::from_le_bytes(input.array()?)).ok(),
                _ => None,
            };
            each(Element::Field {
                name: self.texts[0].bytes(),
                value: self.texts[1].bytes(),
                expires_at_ms: behind.or((in_front > 0).then_some(in_front)),
            })?;
        }
        Ok(())
    }

    /// Reads a packed string of fields and values. With three elements per field, the third is its
    /// expiry.
    pub(crate) fn packed_fields<I: Input, E: From<I::Error>>(
        &mut self,
        packing: Packing,
        width: usize,
        input: &mut I,
        each: Each<'_, E>,
    ) -> Result<(), E> {
        let bytes = self.text(0, input)?;
        let mut parts = [Packed::Integer(0); 3];
        let mut count = 0;
        packed::for_each(packing, bytes, &*input, |element| {
            parts[count] = element;
            count += 1;
            if count < width {
                return Ok(());
            }
            count = 0;
            let time = match parts[2].integer().map(u64::try_from) {
                Some(Ok(time)) => time,
                _ => return Err(E::from(input.error(NO_TIME))),
            };
            each(Element::Field {
                name: parts[0].text(&mut itoa::Buffer::new()),
                value: parts[1].text(&mut itoa::Buffer::new()),
                expires_at_ms: (time > 0).then_some(time),
            })
        })?;
        match count {
            0 => Ok(()),
            _ => Err(E::from(input.error(NO_VALUE))),
        }
    }

    /// Reads a hash whose names come first or from a template. A listpack of values always starts
    /// with a template number, even an unused one.
    pub(crate) fn template_fields<I: Input, E: From<I::Error>>(
        &mut self,
        is_packed: bool,
        is_reference: bool,
        input: &mut I,
        each: Each<'_, E>,
    ) -> Result<(), E> {
        let own = match is_reference {
            true => None,
            false => Some(self.own_names(input)?),
        };
        if !is_packed {
            let names = match own {
                Some(names) => names,
                None => {
                    let number = input.number()?;
                    let found = self.templates.get(&number).cloned();
                    found.ok_or_else(|| input.error(NO_TEMPLATE))?
                }
            };
            return names
                .iter()
                .try_for_each(|name| each(field(name, self.text(1, input)?)));
        }
        self.text(1, input)?;
        let mut names = own.as_deref().map(<[_]>::iter);
        let mut is_number = true;
        packed::for_each(Packing::Listpack, self.texts[1].bytes(), &*input, |it| {
            if std::mem::take(&mut is_number) {
                let number = it.integer().and_then(|number| u64::try_from(number).ok());
                let template = number.and_then(|number| self.templates.get(&number));
                names = names.take().or(template.map(|names| names.iter()));
                return Ok(());
            }
            match names.as_mut().and_then(Iterator::next) {
                Some(name) => each(field(name, it.text(&mut itoa::Buffer::new()))),
                None => Err(E::from(input.error(NO_TEMPLATE))),
            }
        })?;
        match names.is_some_and(|rest| rest.len() == 0) {
            true => Ok(()),
            false => Err(E::from(input.error(NO_VALUE))),
        }
    }

    /// Reads a hash's own field names, from a listpack or one by one.
    fn own_names<I: Input>(&mut self, input: &mut I) -> Result<Template, I::Error> {
        if input.number()? != 0 {
            return self.names(input);
        }
        let bytes = self.text(0, input)?;
        let mut names = Vec::new();
        packed::for_each::<I, I::Error>(Packing::Listpack, bytes, &*input, |name| {
            names.push(name.text(&mut itoa::Buffer::new()).to_vec());
            Ok(())
        })?;
        Ok(names)
    }
}

fn field<'a>(name: &'a [u8], value: &'a [u8]) -> Element<'a> {
    Element::Field {
        name,
        value,
        expires_at_ms: None,
    }
}
