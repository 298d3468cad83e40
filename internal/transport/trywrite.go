package transport

import "net"

// TryWriter writes what needs no waiting, so that a lone frame need not be handed to the goroutine that writes. Why it takes no
// more is for a Write of the rest to find out. Nobody else writes meanwhile.
type TryWriter interface{ TryWrite(b []byte) int }

// TryWriterOf is that of a connection with or without TLS. One that is not TCP takes nothing.
func TryWriterOf(nc net.Conn) TryWriter {
	if p, s := PatientOf(nc), socketBelow(nc); p != nil && s != nil {
		return &tlsTryWriter{nc, p, s}
	}
	return SocketOf(nc)
}

type tlsTryWriter struct {
	conn    net.Conn
	patient *Patient
	socket  *Socket
}

// TryWrite takes all or nothing. What is encrypted has to be sent, so a goroutine sends what the kernel does not take, before any
// other write.
func (t *tlsTryWriter) TryWrite(b []byte) int {
	p := t.patient
	if len(b) > smallIO/2 || !p.writing.TryLock() {
		return 0
	}
	p.holding = true
	p.writing.Unlock()
	n, _ := t.conn.Write(b) // TLS gives the next write the same error
	p.writing.Lock()
	sent := t.socket.TryWrite(p.held)
	if sent == len(p.held) {
		p.endHold()
		return n
	}
	go func() {
		defer p.endHold()
		if _, err := p.write(p.held[sent:]); err != nil {
			_ = p.Close()
		}
	}()
	return n
}
