package transport

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

// poller tells a loop which of its sockets have something new.
type poller struct {
	epoll, wakeup int
	events        [loopSize + 1]unix.EpollEvent
}

func newPoller() (_ *poller, err error) {
	p := &poller{}
	if p.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, err
	}
	if p.wakeup, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return nil, errors.Join(err, unix.Close(p.epoll))
	}
	if err = p.watch(p.wakeup, -1); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (p *poller) watch(fd, slot int) error {
	return unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLET, Fd: int32(slot)})
}

// add watches a socket by a second descriptor, which is the caller's.
func (p *poller) add(socket uintptr, slot int) (uintptr, error) {
	fd, err := unix.FcntlInt(socket, unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	if err := p.watch(fd, slot); err != nil {
		return 0, errors.Join(err, unix.Close(fd))
	}
	return uintptr(fd), nil
}

func (p *poller) remove(fd uintptr) {
	_ = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_DEL, int(fd), nil) // it fails only for what was not added
}

// poll says how many events there are. A wait may end with none.
func (p *poller) poll(wait bool) int {
	limit := 0
	if wait {
		limit = -1
	}
	n, _ := unix.EpollWait(p.epoll, p.events[:], limit) // a signal is the only error
	return max(n, 0)
}

// yieldProcessor lets another thread run that has use for it.
func yieldProcessor() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }

// event is one of the last poll. The slot of a wake is negative.
func (p *poller) event(i int) (slot int, ended bool) {
	return int(p.events[i].Fd), p.events[i].Events&^unix.EPOLLIN != 0
}

// wake ends a wait. Each write is an edge, so the counter is never read.
func (p *poller) wake() {
	one := uint64(1)
	_, _, _ = unix.RawSyscall(unix.SYS_WRITE, uintptr(p.wakeup), uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
}

func (p *poller) close() { _, _ = unix.Close(p.epoll), unix.Close(p.wakeup) }
