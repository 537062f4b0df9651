//! The table `coroutine`.

use super::Prelude;
use crate::Host;
use crate::value::{ThreadId, Value};
use crate::vm::{Arguments, Next, Raise, ThreadState, Vm};

type Outcome = Result<Next, Raise>;

pub(super) fn create(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let function = function(vm, arguments)?;
    let thread = vm.new_thread(function)?;
    vm.give(Value::Thread(thread))
}

/// Returns a function argument. Library functions are refused, because PUC Lua refuses C functions
/// here.
fn function(vm: &Vm, arguments: Arguments) -> Result<Value, Raise> {
    match vm.argument(arguments, 1) {
        value @ Value::Function(function) if !vm.is_of_library(function) => Ok(value),
        _ => Err(Raise::Argument(1, "Lua function expected".into())),
    }
}

fn thread(vm: &Vm, arguments: Arguments) -> Result<ThreadId, Raise> {
    match vm.argument(arguments, 1) {
        Value::Thread(thread) => Ok(thread),
        _ => Err(Raise::Argument(1, "coroutine expected".into())),
    }
}

fn resume_with(vm: &mut Vm, arguments: Arguments, wraps: bool) -> Outcome {
    let thread = thread(vm, arguments)?;
    for index in 2..=arguments.count {
        let value = vm.argument(arguments, index);
        vm.results.push(value);
    }
    Ok(Next::Resume { thread, wraps })
}

pub(super) fn resume(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    resume_with(vm, arguments, false)
}

pub(super) fn resume_wrapped(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    resume_with(vm, arguments, true)
}

pub(super) fn running(vm: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    match vm.current_thread() {
        thread if thread == ThreadId::MAIN => vm.give(Value::Nil),
        thread => vm.give(Value::Thread(thread)),
    }
}

pub(super) fn status(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let thread = thread(vm, arguments)?;
    let text = match vm.thread_state(thread) {
        ThreadState::New | ThreadState::Yielded => "suspended",
        ThreadState::Running => "running",
        ThreadState::Waiting => "normal",
        ThreadState::Dead => "dead",
    };
    vm.give_text(text.as_bytes())
}

pub(super) fn wrap(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    function(vm, arguments)?;
    vm.delegate(Prelude::Wrap, arguments)
}

pub(super) fn yield_values(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    for index in 1..=arguments.count {
        let value = vm.argument(arguments, index);
        vm.results.push(value);
    }
    Ok(Next::Yield)
}
