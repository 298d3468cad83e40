package faultnode

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"
)

// faults holds the currently active faults. Blocked operations wait on changed and then check again.
type faults struct {
	mu        sync.Mutex
	changed   chan struct{} // closed and replaced on each change
	sync      string
	syncDelay time.Duration
	space     string
	clock     time.Duration
	peers     map[string]linkFault // by peer address; the key "" is the default
}

// linkFault describes the faults on connections to a peer: mute blocks writes, deaf blocks reads, and delay
// postpones the delivery of each write.
type linkFault struct {
	mute, deaf bool
	delay      time.Duration
}

func newFaults() *faults {
	return &faults{changed: make(chan struct{}), sync: "ok", peers: map[string]linkFault{}}
}

// serve accepts control connections and applies their commands until port is closed.
func (f *faults) serve(port net.Listener) {
	for {
		c, err := port.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			for lines := bufio.NewScanner(c); lines.Scan(); {
				answer := "ok"
				if err := f.set(strings.Fields(lines.Text())); err != nil {
					answer = err.Error()
				}
				if _, err := fmt.Fprintln(c, answer); err != nil {
					return
				}
			}
		}()
	}
}

// set applies one command and wakes blocked operations.
func (f *faults) set(words []string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.change(words)
	if err == nil {
		close(f.changed)
		f.changed = make(chan struct{})
	}
	return err
}

func (f *faults) change(words []string) (err error) {
	if len(words) < 2 {
		return fmt.Errorf("a fault needs a target and an action, got %q", words)
	}
	subject, what := words[0], words[1]
	switch {
	case subject == "sync" && (what == "ok" || what == "fail" || what == "hang"):
		f.sync, f.syncDelay = what, 0
	case subject == "sync" && what == "delay" && len(words) == 3:
		d, err := parseDelay(words[2])
		if err != nil {
			return err
		}
		f.sync, f.syncDelay = "ok", d
	case subject == "disk" && (what == "ok" || what == "full" || what == "empty"):
		f.space = what
	case subject == "clock":
		f.clock, err = time.ParseDuration(what)
	case subject == "peer" && len(words) > 2:
		return f.changePeer(what, words[2:])
	default:
		return fmt.Errorf("unknown fault %q", words)
	}
	return err
}

func (f *faults) changePeer(addr string, words []string) (err error) {
	p := linkFault{}
	switch {
	case words[0] == "ok":
	case words[0] == "cut":
		p.mute, p.deaf = true, true
	case words[0] == "mute":
		p.mute = true
	case words[0] == "deaf":
		p.deaf = true
	case words[0] == "delay" && len(words) == 2:
		if p.delay, err = parseDelay(words[1]); err != nil {
			return err
		}
	default:
		return fmt.Errorf("unknown connection fault %q", words)
	}
	if addr == "all" {
		addr = ""
		clear(f.peers)
	}
	f.peers[addr] = p
	return nil
}

func parseDelay(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("a delay must be a duration such as 2.5ms, and not negative, got %q", text)
	}
	return d, nil
}

// now returns the current time plus the clock offset.
func (f *faults) now() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Now().Add(f.clock)
}

// linkFaultFor returns the faults for connections to addr, and a channel that is closed on the next change.
func (f *faults) linkFaultFor(addr string) (linkFault, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p, named := f.peers[addr]
	if !named {
		p = f.peers[""]
	}
	return p, f.changed
}
