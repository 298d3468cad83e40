//go:build ci

package costs

import (
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// uncountedCalls matches the system calls with which threads wait and wake each other, and the runtime gets memory, threads
// and the time. Their number depends on scheduling. All other calls count, including those that the broker does not use today.
const uncountedCalls = `^(futex|epoll_p?wait2?|nanosleep|sched_.*|restart_syscall|getpid|gettid|tgkill|rt_sig.*|sigaltstack|clone3?|` +
	`mmap|munmap|madvise|mprotect|prctl|clock_gettime)$`

// straceOptions makes strace follow all threads, name the file behind each descriptor, and omit data and signals.
func straceOptions(file string) []string {
	return []string{"-f", "--seccomp-bpf", "-qq", "-y", "-s0", "-e", "signal=none", "-e", "trace=!/" + uncountedCalls, "-o", file}
}

// traceLine matches the start of a call, or the end of one that another thread's line has interrupted.
var traceLine = regexp.MustCompile(`(?m)^(\d+) +(?:(\w+)\(|<\.\.\. \w+ resumed>)(.*)$`)

// parseTrace returns the names of the counted calls, in sections that are separated by the writes to standard output. A call
// belongs to the section in which it started, because strace may log its end after the client has seen its effect.
func parseTrace(trace string) [][]string {
	type call struct{ name, text string }
	var calls []*call
	lastOfThread := map[string]*call{}
	for _, match := range traceLine.FindAllStringSubmatch(trace, -1) {
		thread, name, text := match[1], match[2], match[3]
		if name != "" {
			lastOfThread[thread] = &call{name, text}
			calls = append(calls, lastOfThread[thread])
		} else if c := lastOfThread[thread]; c != nil {
			c.text += text
		}
	}
	sections := [][]string{nil}
	for _, c := range calls {
		switch {
		case c.name == "write" && strings.HasPrefix(c.text, "1<"):
			sections = append(sections, nil)
		case c.name == "read" && strings.HasPrefix(c.text, "0<"): // the test's own request
		case strings.Contains(c.text, "eventfd"), strings.Contains(c.text, "= -1 EAGAIN"): // a wakeup or a poll
		default:
			sections[len(sections)-1] = append(sections[len(sections)-1], c.name)
		}
	}
	return sections
}

func countSyncs(calls []string) (n int) {
	for _, name := range calls {
		switch name {
		case "fsync", "fdatasync", "syncfs", "sync", "msync":
			n++
		}
	}
	return n
}

func TestTraceCountsCallsWhereTheyStart(t *testing.T) {
	got := parseTrace(`7  recvfrom(9<socket:[1]>,  <unfinished ...>
8  fdatasync(5</journal>) = 0
7  <... recvfrom resumed>0x1, 64, 0, NULL, NULL) = -1 EAGAIN (Resource temporarily unavailable)
8  write(4<anon_inode:[eventfd]>, ""..., 8) = 8
7  sendto(9<socket:[1]>, ""..., 5, 0, NULL, 0 <unfinished ...>
10 read(0<pipe:[2]>, ""..., 1) = 1
10 write(1<pipe:[3]>, ""..., 16) = 16
7  <... sendto resumed>) = 5
8  write(11</segment>, ""..., 16) = 16
`)
	if diff := cmp.Diff([][]string{{"fdatasync", "sendto"}, {"write"}}, got); diff != "" {
		t.Error(diff)
	}
}
