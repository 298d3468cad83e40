package syserr

import (
	"io/fs"
	"syscall"
	"testing"
)

func TestWrappedErrorMatchesOnlyItsClass(t *testing.T) {
	classes := map[string]func(error) bool{"no space": IsNoSpace, "exhausted": IsExhausted, "busy": IsBusy, "refused": IsRefused}
	for want, errs := range map[string][]error{
		"no space":  append([]error{syscall.ENOSPC, syscall.EDQUOT}, native.noSpace...),
		"exhausted": append([]error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM}, native.exhausted...),
		"busy":      append([]error{syscall.EBUSY}, native.busy...),
		"refused":   append([]error{syscall.ECONNREFUSED}, native.refused...),
		"none":      {syscall.EIO, fs.ErrNotExist},
	} {
		for _, err := range errs {
			for class, matches := range classes {
				if got := matches(&fs.PathError{Err: err}); got != (class == want) {
					t.Errorf("%q is in class %q: %v", err, class, got)
				}
			}
		}
	}
}
