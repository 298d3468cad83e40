//go:build !linux

package eventloop

import (
	"errors"
)

// poller is implemented only on Linux. On other systems connections never join an event loop.
type poller struct{}

func newPoller() (*poller, error)                 { return nil, errors.ErrUnsupported }
func (*poller) add(uintptr, int) (uintptr, error) { return 0, errors.ErrUnsupported }
func (*poller) remove(uintptr)                    {}
func (*poller) poll(bool) int                     { return 0 }
func (*poller) event(int) (slot int, ended bool)  { return -1, false }
func (*poller) wake()                             {}
func (*poller) close()                            {}

func yieldProcessor() {}
