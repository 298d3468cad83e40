package eventloop

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

// poller is an edge-triggered epoll instance for a loop's sockets, with an eventfd for wakeups.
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

// add duplicates the socket's descriptor and registers the duplicate with epoll. The slot argument is the
// number by which events identify the socket. The caller owns the returned descriptor.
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
	_ = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_DEL, int(fd), nil) // fails only if fd was not registered
}

// poll returns the number of ready events, blocking if wait is set. It may return 0 even then.
func (p *poller) poll(wait bool) int {
	limit := 0
	if wait {
		limit = -1
	}
	n, _ := unix.EpollWait(p.epoll, p.events[:], limit) // EINTR is the only possible error
	return max(n, 0)
}

// yieldProcessor yields the CPU to another runnable OS thread.
func yieldProcessor() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }

// event returns the number under which the socket of the last poll's i-th event was registered, and whether
// that socket was closed or failed. The number is negative if the event is a wakeup.
func (p *poller) event(i int) (slot int, ended bool) {
	return int(p.events[i].Fd), p.events[i].Events&^unix.EPOLLIN != 0
}

// wake interrupts a blocking poll. Every write to the eventfd triggers an edge, so its counter never needs to
// be read.
func (p *poller) wake() {
	one := uint64(1)
	_, _, _ = unix.RawSyscall(unix.SYS_WRITE, uintptr(p.wakeup), uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
}

func (p *poller) close() { _, _ = unix.Close(p.epoll), unix.Close(p.wakeup) }
