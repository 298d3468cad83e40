package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/status"
)

// cliError wraps an error to override the exit status or the hint of its status code.
type cliError struct {
	err  error
	exit int
	hint string
	// printed is set if the error has already been shown to the user.
	printed bool
}

func (e *cliError) Error() string { return e.err.Error() }

func (e *cliError) Unwrap() error { return e.err }

// withHint wraps err with a hint that replaces the generic one of its status code.
func withHint(err error, format string, args ...any) error {
	return &cliError{err: err, hint: fmt.Sprintf(format, args...)}
}

// failed wraps err with exit status 1, which means that the command started its work but did not finish it.
func failed(err error) error { return &cliError{err: err, exit: 1} }

// withCode assigns a status code to a command's error if it has none. Any error that reaches exit without a
// code must therefore come from cobra's argument parsing.
func withCode(err error) error {
	var coded *status.Error
	switch {
	case err == nil || isPipe(err) || errors.As(err, &coded):
		return err
	case errors.Is(err, context.DeadlineExceeded):
		return status.New(status.Timeout, "request timed out: %w", err)
	case errors.Is(err, context.Canceled):
		return status.New(status.Canceled, "stopped by a signal")
	}
	return status.New(status.Internal, "%w", err)
}

// exit prints the error returned by cmd, if any, and returns the exit status.
func (a *app) exit(cmd *cobra.Command, args []string, err error) int {
	if err == nil || isPipe(err) {
		return 0
	}
	var coded *status.Error
	if !errors.As(err, &coded) {
		// An unknown command or flag, or the wrong number of arguments.
		err = withHint(status.New(status.UsageError, "%s", firstLine(err.Error())), "%s", usageHint(cmd, args, err))
	}
	return a.printError(err)
}

// printError prints err and its hint, unless it was already printed, and returns its exit status.
func (a *app) printError(err error) int {
	err = withCode(err)
	var coded *status.Error
	if !errors.As(err, &coded) {
		return 0
	}
	hint, exit := describeError(coded)
	told := false
	var own *cliError
	for e := err; errors.As(e, &own); e = own.err {
		if own.hint != "" {
			hint = own.hint
		}
		if own.exit != 0 {
			exit = own.exit
		}
		told = told || own.printed
	}
	if !told {
		code := " (" + string(coded.Code) + ")"
		message := strings.TrimSuffix(oneLine(err.Error()), code)
		fmt.Fprintf(a.stderr, "quire: %s%s\nhint: %s\n", message, code, oneLine(hint))
	}
	return exit
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}

// oneLine formats a message as the single line that scripts expect. Newlines, which separate joined
// errors, become spaces, and the rest is escaped with [printable].
func oneLine(s string) string { return printable(strings.ReplaceAll(s, "\n", " ")) }
