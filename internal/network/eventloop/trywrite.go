package eventloop

import "net"

// TryWriter is a non-blocking writer. It lets a caller send a single frame without handing it to the writer
// goroutine. TryWrite returns the number of bytes written and reports no errors; a Write of the remainder will
// return any error. It must not run concurrently with other writes.
type TryWriter interface{ TryWrite(b []byte) int }

// TryWriterOf returns a TryWriter for a plain or TLS connection. If nc is not TCP, the TryWriter always returns
// 0.
func TryWriterOf(nc net.Conn) TryWriter {
	if p, s := StallConnOf(nc), underlyingSocket(nc); p != nil && s != nil {
		return &tlsTryWriter{nc, p, s}
	}
	return SocketOf(nc)
}

type tlsTryWriter struct {
	conn      net.Conn
	stallConn *StallConn
	socket    *Socket
}

// TryWrite accepts either all of b or none of it. Encrypted records must be sent in full, so if the kernel
// takes only part, a goroutine sends the rest before any later write.
func (t *tlsTryWriter) TryWrite(b []byte) int {
	p := t.stallConn
	if len(b) > maxRawIOBytes/2 || !p.writing.TryLock() {
		return 0
	}
	p.buffering = true
	p.writing.Unlock()
	n, _ := t.conn.Write(b) // TLS returns the same error from the next write
	p.writing.Lock()
	sent := t.socket.TryWrite(p.pending)
	if sent == len(p.pending) {
		p.endBuffering()
		return n
	}
	go func() {
		defer p.endBuffering()
		if _, err := p.write(p.pending[sent:]); err != nil {
			_ = p.Close()
		}
	}()
	return n
}
