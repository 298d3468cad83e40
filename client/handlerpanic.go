package client

import (
	"errors"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/quirelog/quire/status"
)

// panicError is the error of a handler that did not return, or whose own error panics. The stack trace is only for the log.
type panicError struct {
	text  string
	stack []byte
}

func (e *panicError) Error() string { return e.text }

// guardHandler calls run and passes its error to finish. If run panics or calls runtime.Goexit, finish receives an error
// that describes this instead. Goexit cannot be stopped, so the goroutine then ends once finish has returned.
func guardHandler(run func() error, finish func(error)) {
	var err error
	returned := false
	defer func() {
		if value := recover(); value != nil {
			err = &panicError{fmt.Sprintf("handler panicked: %v (at %s)", value, panicSite()), debug.Stack()}
		} else if !returned {
			err = &panicError{fmt.Sprintf("handler called runtime.Goexit (at %s)", panicSite()), debug.Stack()}
		}
		finish(err)
	}()
	err = usableError(run())
	returned = true
}

// usableError returns a handler's error, or a description of it if inspecting it panics, as with a nil pointer in an error.
// It makes the calls that the worker later makes outside guardHandler.
func usableError(err error) (usable error) {
	if err == nil {
		return nil
	}
	defer func() {
		if value := recover(); value != nil {
			text := fmt.Sprintf("handler returned an error of type %T that panics: %v", err, value)
			if v := reflect.ValueOf(err); v.Kind() == reflect.Pointer && v.IsNil() {
				text = fmt.Sprintf("handler returned a nil %T as its error; return a plain nil for success", err)
			}
			usable = &panicError{text, debug.Stack()}
		}
	}()
	_, _ = err.Error(), status.CodeOf(err)
	_, _ = isWaitError(err), failureOf(err, 1)
	_ = errors.Is(err, errWorkerStopped) // this and the next call match nothing, so they visit every wrapped error
	_, _ = errors.AsType[*panicError](err)
	return err
}

// panicSite returns the innermost source lines of the goroutine that guardHandler's deferred function is unwinding.
// Unlike a stack trace it has no addresses, so dead letters with the same cause get the same reason.
func panicSite() string {
	const skippedFrames, maxLines = 3, 5 // skip runtime.Callers, panicSite and the deferred function
	var callers [32]uintptr
	var lines []string
	frames := runtime.CallersFrames(callers[:runtime.Callers(skippedFrames, callers[:])])
	for f, more := frames.Next(); more && len(lines) < maxLines; f, more = frames.Next() {
		if !isLibraryFunction(f.Function) {
			lines = append(lines, fmt.Sprintf("%s:%d", path.Base(f.File), f.Line))
		}
	}
	return strings.Join(lines, ", ")
}

func isLibraryFunction(name string) bool {
	const module = "github.com/quirelog/quire/"
	return strings.HasPrefix(name, "runtime.") || strings.HasPrefix(name, module+"client.") || strings.HasPrefix(name, module+"jobs.")
}
