package eventloop

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// slowConn accepts at most max bytes per write and then times out.
type slowConn struct {
	net.Conn
	got []byte
	max int
}

func (c *slowConn) SetWriteDeadline(time.Time) error { return nil }
func (c *slowConn) Write(b []byte) (int, error) {
	n := min(len(b), c.max)
	if c.got = append(c.got, b[:n]...); n < len(b) {
		return n, errTimeout{}
	}
	return n, nil
}

type errTimeout struct{}

func (errTimeout) Error() string   { return "i/o timeout" }
func (errTimeout) Is(e error) bool { return e.Error() == "i/o timeout" }

func TestStallConnFailsOnlyStalledWrites(t *testing.T) {
	text := strings.Repeat("0123456789", 10)
	below := &slowConn{max: 7}
	p := &StallConn{Conn: below, Tick: time.Second, OnStall: func(stalled time.Duration) error {
		if stalled >= 3*time.Second {
			return errTimeout{}
		}
		return nil
	}}
	if n, err := p.Write([]byte(text)); err != nil || n != len(text) || string(below.got) != text {
		t.Errorf("%d bytes, %v: %q", n, err, below.got)
	}
	below.max = 0
	if n, err := p.Write([]byte(text)); err == nil || n != 0 {
		t.Errorf("Write on a stalled connection = %d, %v, want an error", n, err)
	}
}

// countedConn serves reads from a buffer and counts them.
type countedConn struct {
	net.Conn
	rest  *bytes.Reader
	reads int
}

func (c *countedConn) Read(b []byte) (int, error) {
	c.reads++
	return c.rest.Read(b)
}

func TestManyRecordsAreReadWithFewCalls(t *testing.T) {
	want := bytes.Repeat([]byte("0123456"), 150_000)
	nc := &countedConn{rest: bytes.NewReader(want)}
	p := &StallConn{Conn: nc}
	var got bytes.Buffer
	if _, err := io.CopyBuffer(struct{ io.Writer }{&got}, p, make([]byte, 16<<10)); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Fatalf("%d bytes of %d: %v", got.Len(), len(want), err)
	}
	if nc.reads > 12 || p.ahead != nil {
		t.Errorf("%d calls for 65 records; a buffer is kept: %v", nc.reads, p.ahead != nil)
	}
}
