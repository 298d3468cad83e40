package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestMain lets the test binary run as a load generator child process, like the real program.
func TestMain(m *testing.M) {
	if isJob(os.Args[1:]) {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestComparisonRunsBothSystems(t *testing.T) {
	out := filepath.Join(t.TempDir(), "out.json")
	var stdout, stderr strings.Builder
	err := run(t.Context(), []string{
		"-records", "200", "-alternations", "2", "-only", "one-in-flight/always", "-dir", t.TempDir(), "-out", out,
	}, &stdout, &stderr)
	if err != nil {
		t.Fatalf("%v; stderr:\n%s", err, &stderr)
	}
	for _, want := range []string{"quire ", "nats-server v2.", "| one-in-flight | always | sync "} {
		if !strings.Contains(stdout.String(), want) {
			t.Errorf("the table has no %q:\n%s", want, &stdout)
		}
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	var r report
	if err := json.Unmarshal(text, &r); err != nil {
		t.Fatal(err)
	}
	if len(r.Rows) != 1 || len(r.Rows[0].Quires) != 2 || len(r.Rows[0].Peers) != 2 || r.Rows[0].Ratio.Median <= 0 {
		t.Errorf("unexpected result: %s", text)
	}
	if f := r.Rows[0].Quires[0].Floor; f == nil || f.SyncP50 <= 0 {
		t.Errorf("floor: %+v", f)
	}
	if strings.Contains(string(text), filepath.Dir(out)) {
		t.Errorf("the result contains a local path: %s", text)
	}
}

func TestComparisonRunsOnClusters(t *testing.T) {
	var stdout, stderr strings.Builder
	err := run(t.Context(), []string{
		"-nodes", "3", "-records", "200", "-alternations", "1", "-only", "one-in-flight/always", "-dir", t.TempDir(),
	}, &stdout, &stderr)
	if err != nil {
		t.Fatalf("%v; stderr:\n%s", err, &stderr)
	}
	if !strings.Contains(stdout.String(), "| one-in-flight | always | sync ") {
		t.Errorf("table lacks the one-in-flight row:\n%s", &stdout)
	}
}

// On any node, a write waits for one round trip from the client and one between servers.
func TestNetworkDelayAppliesToClientsAndServersOfBothSystems(t *testing.T) {
	out := filepath.Join(t.TempDir(), "out.json")
	args := strings.Fields("-nodes 3 -spread -network-delay 20ms -records 10 -alternations 2 -only one-in-flight/interval")
	if err := run(t.Context(), append(args, "-dir", t.TempDir(), "-out", out), t.Output(), t.Output()); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(out)
	if err != nil {
		t.Fatal(err)
	}
	var r report
	if err := json.Unmarshal(text, &r); err != nil {
		t.Fatal(err)
	}
	row := r.Rows[0]
	for _, m := range append(row.Quires, row.Peers...) {
		if m.P50 < 40_000 || *m.Delays.RoundTrip < 20_000 {
			t.Errorf("p50 is %.0f µs, with round trips of %.0f µs", m.P50, *m.Delays.RoundTrip)
		}
	}
	if follower := row.Peers[1]; follower.P50 < 60_000 {
		t.Errorf("the second round took %.0f µs per write, which is too fast for a client of a follower", follower.P50)
	}
}

func TestComparisonRejectsInvalidArguments(t *testing.T) {
	for args, want := range map[string]string{
		"-network-delay -1ms":             "-network-delay must be between 0s and 200ms, got -1ms",
		"-nodes 6":                        "-nodes must be between 1 and 5, got 6",
		"-duration 0s":                    "must be positive",
		"batched":                         "unexpected argument",
		"-rabbitmq " + t.TempDir() + "/x": "-rabbitmq: ",
		"-rabbitmq " + os.Args[0]:         "not part of a RabbitMQ installation",
		"-nodes 3 -only stream":           "nothing to compare",
	} {
		if err := run(t.Context(), strings.Fields(args), t.Output(), t.Output()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", args, err, want)
		}
	}
}

func TestComparisonsAreChosenByName(t *testing.T) {
	all := comparisons()
	if got := choose(all, ""); len(got) != len(all) {
		t.Errorf("an empty filter chose %d of %d comparisons", len(got), len(all))
	}
	names := map[string]bool{}
	for _, c := range all {
		if names[c.Name()] {
			t.Errorf("two comparisons are called %s", c.Name())
		}
		names[c.Name()] = true
	}
	for _, c := range choose(all, "fanout-10,one-in-flight/always") {
		if n := c.Name(); !strings.HasPrefix(n, "fanout-10/") && n != "one-in-flight/always/sync" {
			t.Errorf("the filter wrongly chose %s", n)
		}
	}
	if err := run(t.Context(), []string{"-only", "nosuch"}, t.Output(), t.Output()); err == nil {
		t.Error("a filter that matches nothing returned no error")
	}
}
