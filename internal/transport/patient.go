package transport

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
type Patient struct {
	net.Conn
	// OnStall is called every Tick while a write is blocked, with the time for which the peer has accepted no
	// data, or 0 if it just did. If it returns an error, the write fails. If OnStall is nil, stalls are not
	// detected. Tick and OnStall must be set before the connection is shared.
	Tick   time.Duration
	Waited func(stalled time.Duration) error

	mu sync.Mutex
	// deadline is the write deadline set by the caller.
	until time.Time

	// writing serializes writes, including those that TLS makes on its own.
	writing sync.Mutex
	// pending collects written bytes while buffering is set.
	held    []byte
	holding bool

	// ahead is a pooled read-ahead buffer, and unread is its unconsumed part. flowing is set if the last read
	// filled its buffer.
	ahead   *[heldSize]byte
	unread  []byte
	flowing bool
}

// StallConnOf returns the StallConn beneath a TLS connection created by this package, or nil for any other
// connection.
func PatientOf(nc net.Conn) *Patient {
	c, ok := nc.(*tls.Conn)
	if !ok {
		return nil
	}
	p, _ := c.NetConn().(*Patient)
	return p
}

// Read implements io.Reader. It reads ahead while data is arriving in bulk, because TLS asks for one record at
// a time and a system call per record costs more than a copy.
func (p *Patient) Read(b []byte) (n int, err error) {
	if p.ahead == nil && !p.flowing {
		n, err = p.Conn.Read(b)
		p.flowing = n == len(b) && n >= 8<<10
		return n, err
	}
	if p.ahead == nil {
		p.ahead = heldBuffers.Get().(*[heldSize]byte)
		n, err = p.Conn.Read(p.ahead[:])
		p.unread, p.flowing = p.ahead[:n], n == heldSize
	}
	n = copy(b, p.unread)
	if p.unread = p.unread[n:]; len(p.unread) == 0 {
		heldBuffers.Put(p.ahead)
		p.ahead, p.unread = nil, nil
	}
	return n, err
}

// SetWriteDeadline sets the deadline after which a write fails, regardless of OnStall.
func (p *Patient) SetWriteDeadline(t time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.until = t
	return p.Conn.SetWriteDeadline(t)
}

// SetDeadline sets both the read and the write deadline.
func (p *Patient) SetDeadline(t time.Time) error {
	return errors.Join(p.Conn.SetReadDeadline(t), p.SetWriteDeadline(t))
}

// Write implements io.Writer. It blocks until b is written or buffered, or the write has failed permanently.
func (p *Patient) Write(b []byte) (int, error) {
	p.writing.Lock()
	defer p.writing.Unlock()
	if !p.holding {
		return p.write(b)
	}
	if p.held == nil {
		p.held = heldBuffers.Get().(*[heldSize]byte)[:0]
	}
	if len(p.held)+len(b) > cap(p.held) {
		if err := p.release(); err != nil {
			return 0, err
		}
	}
	if len(b) > cap(p.held) {
		return p.write(b)
	}
	p.held = append(p.held, b...)
	return len(b), nil
}

func (p *Patient) write(b []byte) (sent int, err error) {
	for stalled := time.Duration(0); ; {
		last, err := p.extend()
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
		if err := p.Waited(stalled); err != nil {
			return sent, err
		}
	}
}

// extendDeadline sets the deadline for the next write attempt to one Tick from now, or to the caller's deadline
// if that is earlier. last reports whether a timeout of that attempt is final.
func (p *Patient) extend() (last bool, err error) {
	if p.Waited == nil {
		return true, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	next := time.Now().Add(p.Tick)
	if !p.until.IsZero() && p.until.Before(next) {
		return true, p.Conn.SetWriteDeadline(p.until)
	}
	return false, p.Conn.SetWriteDeadline(next)
}

// WriteBuffers writes bufs to c, coalescing the TLS records into as few system calls as possible. c must be the
// TLS connection on top of p, with its handshake complete.
func (p *Patient) WriteBuffers(c net.Conn, bufs *net.Buffers) (n int64, err error) {
	p.hold()
	n, err = bufs.WriteTo(c)
	p.writing.Lock()
	defer p.endHold()
	if err == nil {
		err = p.release()
	}
	return n, err
}

// endBuffering discards the pending bytes, stops buffering and unlocks p.writing.
func (p *Patient) endHold() {
	if p.held != nil {
		heldBuffers.Put((*[heldSize]byte)(p.held[:heldSize]))
	}
	p.held, p.holding = nil, false
	p.writing.Unlock()
}

// flush writes the pending bytes. The caller must hold p.writing.
func (p *Patient) release() error {
	_, err := p.write(p.held)
	p.held = p.held[:0]
	return err
}

// ioBufferSize is the size of the write and read-ahead buffers. It spans several 16 KiB TLS records, because a
// system call per record costs more than a copy.
const heldSize = 128 << 10

var heldBuffers = sync.Pool{New: func() any { return new([heldSize]byte) }}

func (p *Patient) hold() {
	p.writing.Lock()
	defer p.writing.Unlock()
	p.holding = true
}

// Write writes bufs to nc in as few system calls as possible, with or without TLS.
func Write(nc net.Conn, bufs *net.Buffers) (int64, error) {
	if p := PatientOf(nc); p != nil {
		return p.WriteBuffers(nc, bufs)
	}
	if s, ok := nc.(*Socket); ok {
		return s.writeBuffers(bufs)
	}
	return bufs.WriteTo(nc)
}

// Abort closes a connection immediately, without sending the TLS close_notify alert, which could block.
func Cut(nc net.Conn) error {
	if p := PatientOf(nc); p != nil {
		return p.Close()
	}
	return nc.Close()
}

// CloseWrite shuts down the write side, if the connection supports it.
func (p *Patient) CloseWrite() error { return closeWrite(p.Conn) }

func closeWrite(c io.Closer) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
