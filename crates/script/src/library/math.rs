//! The table `math`. Functions that processors and C libraries compute differently come from `libm`.

use crate::Host;
use crate::number::to_integer;
use crate::value::Value;
use crate::vm::{Arguments, Next, Raise, Vm};

type Outcome = Result<Next, Raise>;

/// Functions of one number.
macro_rules! functions {
    ($($name:ident: $function:expr;)*) => {$(
        pub(super) fn $name(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
            let function: fn(f64) -> f64 = $function;
            let number = vm.number(arguments, 1)?;
            vm.give_number(function(number))
        }
    )*};
}

functions! {
    abs: f64::abs;
    acos: libm::acos;
    asin: libm::asin;
    atan: libm::atan;
    ceil: f64::ceil;
    cos: libm::cos;
    cosh: libm::cosh;
    deg: |number| number / (std::f64::consts::PI / 180.0);
    exp: libm::exp;
    floor: f64::floor;
    log: libm::log;
    log10: libm::log10;
    rad: |number| number * (std::f64::consts::PI / 180.0);
    sin: libm::sin;
    sinh: libm::sinh;
    sqrt: f64::sqrt;
    tan: libm::tan;
    tanh: libm::tanh;
}

/// Functions of two numbers.
macro_rules! functions_of_two {
    ($($name:ident: $function:expr;)*) => {$(
        pub(super) fn $name(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
            let function: fn(f64, f64) -> f64 = $function;
            // PUC Lua on x86 checks the second argument first.
            let other = vm.number(arguments, 2)?;
            let one = vm.number(arguments, 1)?;
            vm.give_number(function(one, other))
        }
    )*};
}

functions_of_two! {
    atan2: libm::atan2;
    fmod: libm::fmod;
    ldexp: |number, exponent| libm::ldexp(number, to_integer(exponent) as i32);
    pow: libm::pow;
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
