package repolint

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// measureVariable is the environment variable that makes the test remeasure the figures in docs/reference/performance.md.
// This takes ten minutes on an idle machine. Add -update to rewrite the page.
const measureVariable = "QUIRE_FIGURES"

const figuresFile = "bench/results/figures.jsonl"

// runs is the number of measurements per figure.
const runs = 3

// figure is a row of the performance table: a metric from `quire bench` and, optionally, its ratio to a
// baseline.
type figure struct {
	what, command   string
	number          string
	unit            func(float64) string
	ratio, baseline string
}

// figures lists the rows in table order. Adjacent rows with the same command share their runs.
var figures = []figure{
	{"write one record at a time, p50", "produce --unbatched --duration 3s", "p50_us", duration, "p50_to_answered_sync", "a sync acknowledged over TCP"},
	{"write, 64 in flight", "produce --unbatched --in-flight 64 --duration 3s", "per_second", rate, "rate_to_answered", "a minimal server"},
	{"write batches, 256 B", "produce --duration 3s", "per_second", rate, "", ""},
	{"write batches, 4 KiB", "produce --payload 4KiB --duration 3s", "bytes_per_second", bandwidth, "bytes_to_received", "receiving and syncing the same bytes"},
	{"write batches to three nodes on one disk", "produce --nodes 3 --duration 3s", "per_second", rate, "", ""},
	{"CPU time of three nodes per write, one in flight", "produce --nodes 3 --unbatched --duration 3s", "cpu_us_per_op", duration, "", ""},
	{"the same, 64 in flight", "produce --nodes 3 --unbatched --in-flight 64 --duration 3s", "cpu_us_per_op", duration, "", ""},
	{"read old records", "fetch", "bytes_per_second", bandwidth, "bytes_to_floor", "a plain stream of the file"},
	{"the same, without comparing each record with what was written", "fetch --no-verify", "bytes_per_second", bandwidth, "bytes_to_floor", "a plain stream of the file"},
	{"ten readers at the tail, combined", "fanout --duration 3s", "per_second", rate, "", ""},
	{"get from a cache", "cache --duration 3s", "per_second", rate, "rate_to_answered", "a minimal server"},
	{"put into a cache", "cache --duration 3s", "writes_per_second", rate, "writes_to_answered", "a minimal server"},
	{"add to a counter", "counter --duration 3s", "writes_per_second", rate, "writes_to_answered", "a minimal server"},
	{"deliver a change to 1,000 watchers, p99", "watch --duration 3s", "p99_us", duration, "", ""},
	{"a queue, record by record", "queue --records 100000 --duration 3s", "per_second", rate, "rate_to_answered", "a minimal server"},
	{"a queue, 100 at a time", "queue --batch 100 --duration 3s", "per_second", rate, "", ""},
	{"commit in a consumer group, p99", "group --duration 5s --joins 10", "commit_p99_us", duration, "", ""},
	{"pause of writers when a topic splits, p99", "split --duration 5s --splits 25", "writer_pause_p99_us", duration, "", ""},
	{"append over HTTP, one record per request", "http", "appends_per_second", rate, "", ""},
	{"write JSON lines over HTTP", "http", "records_in_per_second", rate, "", ""},
	{"read JSON lines over HTTP", "http", "records_out_per_second", rate, "", ""},
	{"failover after a leader is killed, p99", "failover --duration 8s", "first_ack_p99_us", duration, "", ""},
	{"start after kill -9 with 2 GiB, to the first record", "recovery --bytes 2GiB --cold", "first_record_us", duration, "", ""},
}

// measurement is one line of figuresFile.
type measurement struct {
	Command string         `json:"command"`
	Result  map[string]any `json:"result"`
}

func TestPerformancePageMatchesResults(t *testing.T) {
	if os.Getenv(measureVariable) != "" {
		measureFigures(t)
	}
	content, err := os.ReadFile(filepath.Join(root(), figuresFile))
	if err != nil {
		t.Fatal(err)
	}
	results := map[string][]map[string]any{}
	for line := range bytes.Lines(content) {
		var m measurement
		if err := json.Unmarshal(line, &m); err != nil {
			t.Fatal(err)
		}
		results[m.Command] = append(results[m.Command], m.Result)
	}
	var b strings.Builder
	b.WriteString("| workload | `quire bench …` | result | ratio to its baseline |\n|---|---|---|---|\n")
	for _, f := range figures {
		measured := results[f.command]
		if len(measured) == 0 {
			t.Fatalf("%s has no results for %q; set %s=1 to measure them", figuresFile, f.command, measureVariable)
		}
		ratio := ""
		if f.ratio != "" {
			ratio = spread(measured, f.ratio, func(x float64) string { return fmt.Sprintf("%.2g×", x) }) + " " + f.baseline
		}
		fmt.Fprintf(&b, "| %s | `%s` | %s | %s |\n", f.what, f.command, spread(measured, f.number, f.unit), ratio)
	}
	checkTable(t, "docs/reference/performance.md", "figures", b.String())
}

func measureFigures(t *testing.T) {
	program := filepath.Join(t.TempDir(), "quire")
	run(t, nil, "go", "build", "-o", program, "./cmd/quire")
	var file bytes.Buffer
	var before string
	for _, f := range figures {
		if f.command == before {
			continue
		}
		before = f.command
		for range runs {
			m := measurement{Command: f.command}
			out := run(t, nil, program, append([]string{"bench", "--json"}, strings.Fields(f.command)...)...)
			if err := json.Unmarshal([]byte(out), &m.Result); err != nil {
				t.Fatal(err)
			}
			line, err := json.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			file.Write(append(line, '\n'))
		}
	}
	if err := os.WriteFile(filepath.Join(root(), figuresFile), file.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}

// spread formats the median, minimum and maximum of a metric.
func spread(results []map[string]any, name string, unit func(float64) string) string {
	var all []float64
	for _, r := range results {
		x, _ := r[name].(float64)
		all = append(all, x)
	}
	slices.Sort(all)
	return fmt.Sprintf("%s (%s–%s)", unit(all[len(all)/2]), unit(all[0]), unit(all[len(all)-1]))
}

func duration(us float64) string {
	d := time.Duration(us * 1000)
	unit := time.Microsecond
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit).String()
}

func rate(x float64) string {
	if x >= 1e6 {
		return fmt.Sprintf("%.2f million/s", x/1e6)
	}
	unit := 1
	for int(x)/unit >= 1000 {
		unit *= 10
	}
	n := (int(x) + unit/2) / unit * unit
	if n < 1000 {
		return fmt.Sprintf("%d/s", n)
	}
	return fmt.Sprintf("%d,%03d/s", n/1000, n%1000)
}

func bandwidth(x float64) string { return fmt.Sprintf("%.0f MB/s", x/1e6) }
