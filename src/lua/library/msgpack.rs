//! `cmsgpack`: MessagePack (<https://github.com/msgpack/msgpack/blob/master/spec.md>), as in Redis without the
//! types for binaries and extensions.

use super::table::array_shape;
use super::{Args, Native, RESULTS_MAX, one};
use crate::number;
use crate::value::{TableId, Value, Values};
use crate::vm::{Buffer, Result, Vm, fail};

/// Tables that are deeper are packed as nil, as in Redis: so a cycle has an end.
const PACKED_DEPTH_MAX: usize = 16;
const UNPACKED_DEPTH_MAX: usize = 1000;

pub static FUNCTIONS: &[Native] = &[
    Native("pack", pack),
    Native("unpack", |vm, args| unpack(0, 0, vm, args)),
    Native("unpack_limit", |vm, args| {
        unpack(args.integer(vm, 1)?, args.integer_or(vm, 2, 0)?, vm, args)
    }),
    Native("unpack_one", |vm, args| unpack(1, args.integer_or(vm, 1, 0)?, vm, args)),
];

fn pack(vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    if args.values.is_empty() {
        return fail("bad argument #0 to 'pack' (MessagePack pack needs input.)");
    }
    let mut packer = Packer { vm, out: Buffer::default() };
    args.values.iter().try_for_each(|value| packer.value(value, 0))?;
    one(packer.vm.finish(packer.out)?)
}

struct Packer<'p, 'a> {
    vm: &'p mut Vm<'a>,
    out: Buffer,
}

impl Packer<'_, '_> {
    fn put(&mut self, tag: u8, bytes: &[u8]) -> Result<()> {
        self.vm.append(&mut self.out, [tag])?;
        self.vm.append(&mut self.out, bytes)
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match *value {
            Value::Bool(value) => self.put(0xc2 + u8::from(value), &[]),
            Value::Number(it) if it as i64 as f64 == it && it < i64::MAX as f64 => {
                self.integer(it as i64)
            }
            Value::Number(it) if f64::from(it as f32) == it => {
                self.put(0xca, &number::float_bytes(it))
            }
            Value::Number(it) => self.put(0xcb, &number::double_bytes(it)),
            Value::String(ref text) => self.string(text),
            Value::Table(ref table) if depth < PACKED_DEPTH_MAX => self.table(table, depth + 1),
            _ => self.put(0xc0, &[]),
        }
    }

    fn integer(&mut self, value: i64) -> Result<()> {
        let (first_tag, bits) = match value {
            -32..128 => return self.put(value as u8, &[]),
            128.. => (0xcc, 64 - value.leading_zeros()),
            _ => (0xd0, 65 - value.leading_ones()),
        };
        let bytes = bits.div_ceil(8).next_power_of_two();
        self.put(first_tag + bytes.ilog2() as u8, &value.to_be_bytes()[8 - bytes as usize..])
    }

    /// A length in two bytes, or in four behind the next tag.
    fn length(&mut self, tag: u8, length: usize) -> Result<()> {
        match u16::try_from(length) {
            Ok(short) => self.put(tag, &short.to_be_bytes()),
            Err(_) => self.put(tag + 1, &(length as u32).to_be_bytes()),
        }
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        match text.len() {
            length @ 0..32 => self.put(0xa0 + length as u8, &[])?,
            length @ 32..256 => self.put(0xd9, &[length as u8])?,
            length => self.length(0xda, length)?,
        }
        self.vm.append(&mut self.out, text)
    }

    fn table(&mut self, table: &TableId, depth: usize) -> Result<()> {
        let (count, largest) = array_shape(self.vm, table)?;
        let is_array = largest == Some(count);
        let (short, long) = if is_array { (0x90, 0xdc) } else { (0x80, 0xde) };
        match count {
            0..16 => self.put(short + count as u8, &[])?,
            _ => self.length(long, count)?,
        }
        let mut position = 0;
        while let Some((key, value)) = self.vm.next_entry(table, &mut position)? {
            if !is_array {
                self.value(&key, depth)?;
            }
            self.value(&value, depth)?;
        }
        Ok(())
    }
}

/// With a limit or an offset, the first result is where to go on, or -1.
fn unpack(limit: i64, offset: i64, vm: &mut Vm<'_>, args: Args<'_>) -> Result<Values> {
    let text = args.text(vm, 0)?;
    if limit < 0 || offset < 0 {
        return fail(format!(
            "Invalid request to unpack with offset of {offset} and limit of {limit}."
        ));
    }
    let Some(rest) = text.get(offset as usize..) else {
        return fail(format!("Start offset {offset} greater than input length {}.", text.len()));
    };
    let (mut unpacker, mut values) = (Unpacker { vm, rest }, Values::new());
    let takes_all = limit == 0 && offset == 0;
    while !unpacker.rest.is_empty() && (takes_all || values.len() < limit as usize) {
        if values.len() == RESULTS_MAX {
            return fail("too many return values at once; use unpack_one or unpack_limit instead.");
        }
        values.push(unpacker.value(0)?);
    }
    match unpacker.rest.len() {
        _ if takes_all => {}
        0 => values.insert(0, Value::Number(-1.0)),
        left => values.insert(0, (text.len() - left).into()),
    }
    Ok(values)
}

struct Unpacker<'u, 'a> {
    vm: &'u mut Vm<'a>,
    rest: &'u [u8],
}

impl<'u> Unpacker<'u, '_> {
    fn take(&mut self, bytes: usize) -> Result<&'u [u8]> {
        self.rest.split_off(..bytes).map_or_else(|| fail("Missing bytes in input."), Ok)
    }

    fn integer(&mut self, bytes: usize, is_signed: bool) -> Result<f64> {
        Ok(number::from_bytes(self.take(bytes)?, is_signed))
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        self.vm.spend(20)?;
        let tag = self.take(1)?[0];
        let length = match tag {
            0x80..=0x9f => usize::from(tag & 0xf),
            0xa0..=0xbf => usize::from(tag & 0x1f),
            0xd9 => self.integer(1, false)? as usize,
            0xda..=0xdf => self.integer(2 << (tag & 1), false)? as usize,
            _ => return self.scalar(tag),
        };
        match tag {
            0x80..=0x8f | 0xde | 0xdf => self.table(length, true, depth + 1),
            0x90..=0x9f | 0xdc | 0xdd => self.table(length, false, depth + 1),
            _ => self.take(length).and_then(|text| Ok(self.vm.string(text)?)),
        }
    }

    fn scalar(&mut self, tag: u8) -> Result<Value> {
        Ok(match tag {
            ..0x80 | 0xe0.. => f64::from(tag as i8).into(),
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Bool(tag == 0xc3),
            0xca | 0xcb => number::from_float_bytes(self.take(4 << (tag & 1))?).into(),
            0xcc..=0xd3 => self.integer(1 << (tag & 3), tag >= 0xd0)?.into(),
            _ => return fail("Bad data format in input."),
        })
    }

    fn table(&mut self, length: usize, has_keys: bool, depth: usize) -> Result<Value> {
        if depth > UNPACKED_DEPTH_MAX {
            return fail("stack overflow (too many nested tables)");
        }
        let table = self.vm.new_table(Vec::new())?;
        for index in 1..=length {
            let first = self.value(depth)?;
            if has_keys {
                let value = self.value(depth)?;
                self.vm.raw_set(&table, first, value)?;
            } else {
                self.vm.set_element(&table, index, first)?;
            }
        }
        Ok(table.into())
    }
}
