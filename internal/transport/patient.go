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

// Patient is the connection below TLS. A write that has met its deadline breaks a TLS connection for good: nobody
// knows how much of a record is on its way. So nobody sets short ones to see whether the other side takes
// something; Patient does that below, where a write can go on.
type Patient struct {
	net.Conn
	// Tick is how often a write is looked at that takes long. Waited is told then for how long the other side has
	// taken nothing, 0 if it just did, and an error of it ends the write. Without Waited a write takes as long as it
	// takes. Both are set before anybody else has the connection.
	Tick   time.Duration
	Waited func(stalled time.Duration) error

	mu sync.Mutex
	// until is the deadline that somebody above has set.
	until time.Time

	// writing is held by whoever writes; TLS itself also does.
	writing sync.Mutex
	// held gathers what is written while holding.
	held    []byte
	holding bool

	// unread is what was read ahead, in a borrowed buffer. flowing: the last read got all that it had room for.
	ahead   *[heldSize]byte
	unread  []byte
	flowing bool
}

// PatientOf is what lies below a connection that Listen has accepted or a client has made, nil if it is not TLS.
func PatientOf(nc net.Conn) *Patient {
	c, ok := nc.(*tls.Conn)
	if !ok {
		return nil
	}
	p, _ := c.NetConn().(*Patient)
	return p
}

// Read reads ahead while much comes: TLS asks for one record at a time, and a call for each costs more than a copy.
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

// SetWriteDeadline sets one that ends a write for good.
func (p *Patient) SetWriteDeadline(t time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.until = t
	return p.Conn.SetWriteDeadline(t)
}

// SetDeadline is SetReadDeadline and SetWriteDeadline.
func (p *Patient) SetDeadline(t time.Time) error {
	return errors.Join(p.Conn.SetReadDeadline(t), p.SetWriteDeadline(t))
}

// Write returns when all is written, or never will be.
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

// extend gives the next part of a write its time, and says whether it is the last one.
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

// WriteBuffers writes all of bufs to c, which is on p and has shaken hands, in one go.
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

// endHold drops what is held, and gives the lock back.
func (p *Patient) endHold() {
	if p.held != nil {
		heldBuffers.Put((*[heldSize]byte)(p.held[:heldSize]))
	}
	p.held, p.holding = nil, false
	p.writing.Unlock()
}

// release writes what is held.
func (p *Patient) release() error {
	_, err := p.write(p.held)
	p.held = p.held[:0]
	return err
}

// heldSize is how much is written at once: records of TLS have 16 KiB, and a call for each costs more than a copy.
const heldSize = 128 << 10

var heldBuffers = sync.Pool{New: func() any { return new([heldSize]byte) }}

func (p *Patient) hold() {
	p.writing.Lock()
	defer p.writing.Unlock()
	p.holding = true
}

// Write writes all of bufs to a connection, in one go also with TLS.
func Write(nc net.Conn, bufs *net.Buffers) (int64, error) {
	if p := PatientOf(nc); p != nil {
		return p.WriteBuffers(nc, bufs)
	}
	if s, ok := nc.(*Socket); ok {
		return s.writeBuffers(bufs)
	}
	return bufs.WriteTo(nc)
}

// Cut closes a connection at once. To close TLS takes a last word, for which nobody waits here.
func Cut(nc net.Conn) error {
	if p := PatientOf(nc); p != nil {
		return p.Close()
	}
	return nc.Close()
}

// CloseWrite ends one direction, if the connection can.
func (p *Patient) CloseWrite() error { return closeWrite(p.Conn) }

func closeWrite(c io.Closer) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
