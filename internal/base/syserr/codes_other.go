//go:build !windows

package syserr

var native codes
