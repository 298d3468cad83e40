package client

import (
	"fmt"
	"path"
	"runtime"
	"runtime/debug"
	"strings"
)

// panicError is the error of a handler that did not return. The stack trace is only for the log.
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
	err = run()
	returned = true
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
