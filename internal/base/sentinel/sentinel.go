// Package sentinel creates errors that have a status code and that [errors.Is] matches by identity.
//
// A [status.Error] as the target of errors.Is matches every error with the same code. That is right for callers that
// test for a code, but not for a package-level error that stands for one particular failure.
package sentinel

import "github.com/quirelog/quire/status"

// New returns an error with the given code and message. errors.Is matches only this value and errors that wrap it. The
// identity is lost when the error is sent to another process.
func New(code status.Code, message string) error {
	return &sentinel{status.Error{Code: code, Message: message}}
}

type sentinel struct{ coded status.Error }

func (s *sentinel) Error() string { return s.coded.Error() }

func (s *sentinel) Unwrap() error { return &s.coded }
