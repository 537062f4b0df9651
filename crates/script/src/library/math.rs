//! The table `math`. Functions that processors and C libraries compute differently come from `libm`.

use crate::number::{self, to_integer};
use crate::value::Value;
use crate::vm::{Arguments, Next, Raise, Vm};
use crate::{Host, cost};

type Outcome = Result<Next, Raise>;

/// Functions of one number, with their prices.
macro_rules! functions {
    ($($name:ident: $function:expr, $price:expr;)*) => {$(
        pub(super) fn $name(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
            let function: fn(f64) -> f64 = $function;
            let number = vm.number(arguments, 1)?;
            let price: fn(f64) -> u64 = $price;
            vm.charge(price(number));
            vm.give_number(function(number))
        }
    )*};
}

functions! {
    abs: f64::abs, simple;
    acos: libm::acos, series;
    asin: libm::asin, series;
    atan: libm::atan, series;
    ceil: f64::ceil, simple;
    cos: libm::cos, periodic;
    cosh: libm::cosh, series;
    deg: |number| number / (std::f64::consts::PI / 180.0), simple;
    exp: libm::exp, series;
    floor: number::floor, simple;
    log: libm::log, series;
    log10: libm::log10, series;
    rad: |number| number * (std::f64::consts::PI / 180.0), simple;
    sin: libm::sin, periodic;
    sinh: libm::sinh, series;
    sqrt: f64::sqrt, simple;
    tan: libm::tan, periodic;
    tanh: libm::tanh, series;
}

fn simple(_: f64) -> u64 {
    0
}

fn series(_: f64) -> u64 {
    cost::MATH
}

/// Reducing a large angle needs long arithmetic.
fn periodic(angle: f64) -> u64 {
    match angle.abs() < 1e6 {
        true => cost::MATH,
        false => 6 * cost::MATH,
    }
}

/// Functions of two numbers.
macro_rules! functions_of_two {
    ($($name:ident: $function:expr;)*) => {$(
        pub(super) fn $name(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
            let function: fn(f64, f64) -> f64 = $function;
            // PUC Lua on x86 checks the second argument first.
            let other = vm.number(arguments, 2)?;
            let one = vm.number(arguments, 1)?;
            vm.charge(2 * cost::MATH);
            vm.give_number(function(one, other))
        }
    )*};
}

functions_of_two! {
    atan2: libm::atan2;
    ldexp: |number, exponent| libm::ldexp(number, to_integer(exponent) as i32);
    pow: libm::pow;
}

pub(super) fn fmod(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let (divisor, number) = (vm.number(arguments, 2)?, vm.number(arguments, 1)?);
    // The long division takes a round for each bit of the quotient.
    let bits = libm::frexp(number).1.saturating_sub(libm::frexp(divisor).1);
    vm.charge(cost::MATH + bits.max(0) as u64);
    vm.give_number(libm::fmod(number, divisor))
}

pub(super) fn frexp(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let (fraction, exponent) = libm::frexp(vm.number(arguments, 1)?);
    vm.results.push(Value::Number(fraction));
    vm.give_number(f64::from(exponent))
}

pub(super) fn modf(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let number = vm.number(arguments, 1)?;
    let whole = number.trunc();
    let fraction = if number.is_infinite() {
        0.0
    } else {
        number - whole
    };
    let fraction = fraction.copysign(number);
    vm.results.push(Value::Number(whole));
    vm.give_number(fraction)
}

pub(super) fn max(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    choose(vm, arguments, |number, best| number > best)
}

pub(super) fn min(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    choose(vm, arguments, |number, best| number < best)
}

fn choose(vm: &mut Vm, arguments: Arguments, is_better: fn(f64, f64) -> bool) -> Outcome {
    let mut best = vm.number(arguments, 1)?;
    for index in 2..=arguments.count {
        let number = vm.number(arguments, index)?;
        if is_better(number, best) {
            best = number;
        }
    }
    vm.give_number(best)
}

/// The multiplier and the increment of `lrand48`, which Redis uses for random numbers in scripts.
const MULTIPLIER: u64 = 0x5_DEEC_E66D;
const INCREMENT: u64 = 0xB;
/// The 16 bits that `srand48` puts below the seed.
const SEED_LOW: u64 = 0x330E;

/// The state of `math.random` after `math.randomseed(seed)`.
pub(crate) fn random_state(seed: u32) -> u64 {
    u64::from(seed) << 16 | SEED_LOW
}

pub(super) fn random(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let state = vm.random.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT);
    vm.random = state & ((1 << 48) - 1);
    let largest = f64::from(i32::MAX);
    let drawn = (vm.random >> 17) as f64 % largest / largest;
    let (low, high) = match arguments.count {
        0 => return vm.give_number(drawn),
        1 => (1.0, vm.integer(arguments, 1)? as f64),
        2 => (
            vm.integer(arguments, 1)? as f64,
            vm.integer(arguments, 2)? as f64,
        ),
        _ => return Err(Raise::message("wrong number of arguments")),
    };
    if low > high {
        return Err(Raise::Argument(arguments.count, "interval is empty".into()));
    }
    vm.give_number((drawn * (high - low + 1.0)).floor() + low)
}

pub(super) fn random_seed(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    vm.random = random_state(vm.integer(arguments, 1)? as u32);
    Ok(Next::Return)
}
