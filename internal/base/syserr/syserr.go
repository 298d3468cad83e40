// Package syserr classifies errors of the operating system. Comparing with a constant such as syscall.ENOSPC is not
// enough: it compiles on Windows, but no system call there returns it.
package syserr

import (
	"errors"
	"slices"
	"syscall"
)

// IsNoSpace reports whether err means that the disk is full or the disk quota is exceeded.
func IsNoSpace(err error) bool { return isAny(err, native.noSpace, syscall.ENOSPC, syscall.EDQUOT) }

// IsExhausted reports whether err means that the process or system ran out of file descriptors or memory. The failed
// operation may have been partly performed.
func IsExhausted(err error) bool {
	return isAny(err, native.exhausted, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM)
}

// IsBusy reports whether err, from removing or replacing a file, can mean that the file is open elsewhere.
func IsBusy(err error) bool { return isAny(err, native.busy, syscall.EBUSY) }

// IsRefused reports whether err means that nothing listens on the dialed address.
func IsRefused(err error) bool { return isAny(err, native.refused, syscall.ECONNREFUSED) }

// codes lists the errors that a system returns in place of the POSIX ones.
type codes struct{ noSpace, exhausted, busy, refused []error }

// isAny accepts the POSIX errors on every system, because simulated disks and networks return them.
func isAny(err error, native []error, posix ...error) bool {
	matches := func(target error) bool { return errors.Is(err, target) }
	return err != nil && (slices.ContainsFunc(posix, matches) || slices.ContainsFunc(native, matches))
}
