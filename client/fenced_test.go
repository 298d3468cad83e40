package client_test

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

func TestOnFencedReportsEachLostMembershipOnce(t *testing.T) {
	c := shared(t)
	write(t, c, "abcde")
	var uncommitted []int
	m := join(t, c, client.OnFenced(func(f client.Fenced) {
		if status.CodeOf(f.Err) != status.MemberFenced {
			t.Errorf("callback got error %v", f.Err)
		}
		uncommitted = append(uncommitted, f.Uncommitted)
	}))
	defer m.Close()
	fence := func() {
		t.Helper()
		if _, err := c.Group("t", "g").Reset(t.Context(), client.FromStart()); err != nil {
			t.Fatal(err)
		}
	}
	poll := func(want string, wantReports ...int) {
		t.Helper()
		if got := polls(t, m, len(want)); got != want || !slices.Equal(uncommitted, wantReports) {
			t.Fatalf("polled %q with reports %v, want %q with %v", got, uncommitted, want, wantReports)
		}
	}

	poll("a")
	poll("bc")
	fence()
	poll("abc", 2) // the poll's own commit is rejected

	fence()
	for range 2 {
		if err := m.Commit(t.Context()); status.CodeOf(err) != status.MemberFenced {
			t.Fatalf("commit after fence: %v", err)
		}
	}
	poll("abcde", 2, 3)

	if err := m.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	fence()
	poll("a", 2, 3, 0) // only the heartbeat finds out
}

func TestMemberNameRejectsControlCharacters(t *testing.T) {
	c := shared(t)
	for _, name := range []string{"w\x1b[2J", "w\nforged", "w\t1", "w\u009b2J", "w\x00", "w\x7f"} {
		if _, err := c.Group("t", "g").Join(t.Context(), client.MemberName(name)); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("name %q: %v", name, err)
		}
	}
	for _, name := range []string{"", "worker 1", "host-7.example:42/a", "Zoë's 端末", "👩‍💻"} {
		if err := join(t, c, client.MemberName(name)).Close(); err != nil {
			t.Errorf("name %q: %v", name, err)
		}
	}
}
