package faultnode

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

func TestPeerDelayKeepsOrderWithoutBlockingWrites(t *testing.T) {
	near, far := net.Pipe() // unbuffered, so a write that is not queued blocks
	f := newFaults()
	l := newLink(near, f, "peer")
	defer l.Close()
	start := time.Now()
	for _, step := range [][2]string{{"peer all delay 20ms", "a"}, {"peer all ok", "b"}} {
		if err := f.set(strings.Fields(step[0])); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(l, step[1]); err != nil {
			t.Fatal(err)
		}
	}
	got := make([]byte, 2)
	if _, err := io.ReadFull(far, got); err != nil || string(got) != "ab" || time.Since(start) < 20*time.Millisecond {
		t.Errorf("read %q after %s, error %v", got, time.Since(start), err)
	}
}

func TestInvalidDelayIsRejected(t *testing.T) {
	for _, command := range []string{"sync delay", "sync delay -1ms", "sync delay 5", "peer all delay soon"} {
		if newFaults().set(strings.Fields(command)) == nil {
			t.Errorf("%q was accepted", command)
		}
	}
}
