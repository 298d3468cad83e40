package eventloop

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// StallConn is the connection beneath TLS. It detects stalled writes and coalesces TLS records into fewer
// system calls.
//
// A write timeout breaks a TLS connection permanently, because a record may have been partly sent. Callers
// therefore cannot use short deadlines to check whether the peer is still reading. StallConn applies those
// deadlines below TLS, where a timed-out write can be resumed.
type StallConn struct {
	net.Conn
	// OnStall is called every Tick while a write is blocked, with the time for which the peer has accepted no
	// data, or 0 if it just did. If it returns an error, the write fails. If OnStall is nil, stalls are not
	// detected. Tick and OnStall must be set before the connection is shared.
	Tick    time.Duration
	OnStall func(stalled time.Duration) error

	mu sync.Mutex
	// deadline is the write deadline set by the caller.
	deadline time.Time

	// writing serializes writes, including those that TLS makes on its own.
	writing sync.Mutex
	// pending collects written bytes while the buffering flag is set, so that several TLS records go out in one
	// system call.
	pending   []byte
	buffering bool

	// ahead is a pooled read-ahead buffer, and unread is the data in it that has not been consumed. flowing is
	// set if the last read filled its buffer, which suggests that more data is waiting.
	ahead   *[ioBufferSize]byte
	unread  []byte
	flowing bool
}

// StallConnOf returns the StallConn beneath a TLS connection, or nil if there is none.
func StallConnOf(nc net.Conn) *StallConn {
	c, ok := nc.(*tls.Conn)
	if !ok {
		return nil
	}
	p, _ := c.NetConn().(*StallConn)
	return p
}

// Read implements io.Reader. It reads ahead while data is arriving in bulk, because TLS asks for one record at
// a time and a system call per record costs more than a copy.
func (p *StallConn) Read(b []byte) (n int, err error) {
	if p.ahead == nil && !p.flowing {
		n, err = p.Conn.Read(b)
		p.flowing = n == len(b) && n >= 8<<10
		return n, err
	}
	if p.ahead == nil {
		p.ahead = ioBuffers.Get().(*[ioBufferSize]byte)
		n, err = p.Conn.Read(p.ahead[:])
		p.unread, p.flowing = p.ahead[:n], n == ioBufferSize
	}
	n = copy(b, p.unread)
	if p.unread = p.unread[n:]; len(p.unread) == 0 {
		ioBuffers.Put(p.ahead)
		p.ahead, p.unread = nil, nil
	}
	return n, err
}

// SetWriteDeadline sets the deadline after which a write fails, regardless of OnStall.
func (p *StallConn) SetWriteDeadline(t time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deadline = t
	return p.Conn.SetWriteDeadline(t)
}

// SetDeadline sets both the read and the write deadline.
func (p *StallConn) SetDeadline(t time.Time) error {
	return errors.Join(p.Conn.SetReadDeadline(t), p.SetWriteDeadline(t))
}

// Write implements io.Writer. It blocks until b is written or buffered, or the write has failed permanently.
func (p *StallConn) Write(b []byte) (int, error) {
	p.writing.Lock()
	defer p.writing.Unlock()
	if !p.buffering {
		return p.write(b)
	}
	if p.pending == nil {
		p.pending = ioBuffers.Get().(*[ioBufferSize]byte)[:0]
	}
	if len(p.pending)+len(b) > cap(p.pending) {
		if err := p.flush(); err != nil {
			return 0, err
		}
	}
	if len(b) > cap(p.pending) {
		return p.write(b)
	}
	p.pending = append(p.pending, b...)
	return len(b), nil
}

func (p *StallConn) write(b []byte) (sent int, err error) {
	for stalled := time.Duration(0); ; {
		last, err := p.extendDeadline()
		if err != nil {
			return sent, err
		}
		n, err := p.Conn.Write(b[sent:])
		if sent += n; err == nil || last || !errors.Is(err, os.ErrDeadlineExceeded) {
			return sent, err
		}
		if stalled += p.Tick; n > 0 {
			stalled = 0
		}
		if err := p.OnStall(stalled); err != nil {
			return sent, err
		}
	}
}

// extendDeadline sets the deadline for the next write attempt to one Tick from now, or to the caller's deadline
// if that is earlier. last reports whether a timeout of that attempt is final.
func (p *StallConn) extendDeadline() (last bool, err error) {
	if p.OnStall == nil {
		return true, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	next := time.Now().Add(p.Tick)
	if !p.deadline.IsZero() && p.deadline.Before(next) {
		return true, p.Conn.SetWriteDeadline(p.deadline)
	}
	return false, p.Conn.SetWriteDeadline(next)
}

// WriteBuffers writes bufs to c, coalescing the TLS records into as few system calls as possible. c must be the
// TLS connection on top of p, with its handshake complete.
func (p *StallConn) WriteBuffers(c net.Conn, bufs *net.Buffers) (n int64, err error) {
	p.startBuffering()
	n, err = bufs.WriteTo(c)
	p.writing.Lock()
	defer p.endBuffering()
	if err == nil {
		err = p.flush()
	}
	return n, err
}

// endBuffering discards the pending bytes, stops buffering and unlocks p.writing.
func (p *StallConn) endBuffering() {
	if p.pending != nil {
		ioBuffers.Put((*[ioBufferSize]byte)(p.pending[:ioBufferSize]))
	}
	p.pending, p.buffering = nil, false
	p.writing.Unlock()
}

// flush writes the pending bytes. The caller must hold p.writing.
func (p *StallConn) flush() error {
	_, err := p.write(p.pending)
	p.pending = p.pending[:0]
	return err
}

// ioBufferSize is the size of the write and read-ahead buffers. It spans several 16 KiB TLS records, because a
// system call per record costs more than a copy.
const ioBufferSize = 128 << 10

var ioBuffers = sync.Pool{New: func() any { return new([ioBufferSize]byte) }}

func (p *StallConn) startBuffering() {
	p.writing.Lock()
	defer p.writing.Unlock()
	p.buffering = true
}

// Write writes bufs to nc in as few system calls as possible, with or without TLS.
func Write(nc net.Conn, bufs *net.Buffers) (int64, error) {
	if p := StallConnOf(nc); p != nil {
		return p.WriteBuffers(nc, bufs)
	}
	if s, ok := nc.(*Socket); ok {
		return s.writeBuffers(bufs)
	}
	return bufs.WriteTo(nc)
}

// Abort closes a connection immediately, without sending the TLS close_notify alert, which could block.
func Abort(nc net.Conn) error {
	if p := StallConnOf(nc); p != nil {
		return p.Close()
	}
	return nc.Close()
}

// CloseWrite shuts down the write side, if the connection supports it.
func (p *StallConn) CloseWrite() error { return CloseWrite(p.Conn) }

// CloseWrite shuts down the write side of c, if c supports it.
func CloseWrite(c io.Closer) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
