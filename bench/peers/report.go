package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/quirelog/quire/internal/cli/bench"
)

// report holds the results of all comparisons. Reports are stored as JSON in bench/results.
type report struct {
	Machine      bench.Machine     `json:"machine"`
	Versions     map[string]string `json:"versions"`
	Alternations int               `json:"alternations"`
	Seconds      float64           `json:"duration_seconds"`
	Records      uint64            `json:"records"`
	Nodes        int               `json:"nodes"`
	Spread       bool              `json:"spread,omitempty"`
	// NetworkDelay is the requested round-trip time in microseconds.
	NetworkDelay int64  `json:"network_delay_us,omitempty"`
	Rows         []*row `json:"comparisons"`

	dir string
}

// row holds the results of one comparison.
type row struct {
	Shape string `json:"shape"`
	// Syncs and PeerSyncs say when Quire and the peer sync.
	Syncs     string        `json:"quire_syncs"`
	PeerSyncs string        `json:"peer_syncs"`
	Mode      string        `json:"peer_way"`
	Quire     string        `json:"quire_command"`
	Peer      any           `json:"peer_job"`
	Quires    []measurement `json:"quire"`
	Peers     []measurement `json:"peer"`
	Ratio     bench.Spread  `json:"per_second_ratio"`
	P50       bench.Spread  `json:"p50_ratio"`
	CPU       bench.Spread  `json:"cpu_ratio"`
}

// measurement holds the results of one run of one system.
type measurement struct {
	PerSecond float64 `json:"per_second"`
	bench.Quantiles
	CPU    *float64      `json:"cpu_us_per_op"`
	Floor  *bench.Floor  `json:"floor,omitempty"`
	Delays *bench.Delays `json:"achieved_delays,omitempty"`
}

func (c comparison) measurementOf(r bench.Result) measurement {
	if c.Writes {
		k := r.KeyedTimes
		return measurement{PerSecond: k.WritesPerSecond, Quantiles: bench.Quantiles{P50: k.WriteP50, P99: k.WriteP99, Max: k.WriteMax}}
	}
	return measurement{r.PerSecond, r.Quantiles, r.CPU, r.Floor, r.Delays}
}

func newReport(dir string, s settings, sys systems) *report {
	r := &report{
		Machine: bench.MachineOf(dir), Versions: sys.versions, Alternations: s.alternations, Records: s.records, Nodes: s.nodes,
		Spread: s.spread, NetworkDelay: s.networkDelay.Microseconds(), dir: dir,
	}
	if s.records == 0 {
		r.Seconds = s.duration.Seconds()
	}
	return r
}

// compare runs each chosen comparison s.alternations times.
func (r *report) compare(ctx context.Context, s settings, chosen []comparison, sys systems, progress io.Writer) error {
	for _, c := range chosen {
		for i := range s.alternations {
			fmt.Fprintf(progress, "peers: %s, %d of %d\n", c.Name(), i+1, s.alternations)
			if err := r.alternate(ctx, c, sys, s, uint64(i)); err != nil {
				return fmt.Errorf("%s: %w", c.Name(), err)
			}
		}
	}
	return nil
}

// alternate runs both systems once and adds the pair to the comparison's row.
func (r *report) alternate(ctx context.Context, c comparison, sys systems, s settings, i uint64) error {
	if i == 0 {
		r.Rows = append(r.Rows, &row{
			Shape: c.Shape, Syncs: c.Fsync, PeerSyncs: c.Peer.syncs(c.always()), Mode: c.Peer.mode(),
			Quire: "quire " + strings.Join(c.quireArgs(s), " "), Peer: c.Peer,
		})
	}
	row := r.Rows[len(r.Rows)-1]
	q, err := c.quire(ctx, sys, s, r.dir, i+1)
	if err != nil {
		return fmt.Errorf("quire: %w", err)
	}
	p, err := c.peer(ctx, sys, s, r.dir, i+1)
	if err != nil {
		return fmt.Errorf("%s: %w", c.Peer.system(), err)
	}
	row.add(c.measurementOf(q), c.measurementOf(p))
	return nil
}

// add appends a pair of runs and recomputes the ratios.
func (w *row) add(q, p measurement) {
	w.Quires, w.Peers = append(w.Quires, q), append(w.Peers, p)
	var rate, p50, cpu []float64
	for i := range w.Quires {
		q, p := w.Quires[i], w.Peers[i]
		if p.PerSecond > 0 {
			rate = append(rate, q.PerSecond/p.PerSecond)
		}
		if p.P50 > 0 {
			p50 = append(p50, q.P50/p.P50)
		}
		if q.CPU != nil && p.CPU != nil && *p.CPU > 0 {
			cpu = append(cpu, *q.CPU / *p.CPU)
		}
	}
	w.Ratio, w.P50, w.CPU = bench.SpreadOf(rate), bench.SpreadOf(p50), bench.SpreadOf(cpu)
}

// table prints the ratios of Quire to the peer as a Markdown table.
func (r *report) table(out io.Writer) error {
	fmt.Fprintf(out, "%d cores, %s %s, %s; quire %s", r.Machine.Cores, r.Machine.OS, r.Machine.Kernel, r.Machine.Filesystem, r.Versions["quire"])
	for _, peer := range []string{"nats-server", redisServer, rabbitServer} {
		if v := r.Versions[peer]; v != "" {
			fmt.Fprintf(out, ", %s %s", peer, v)
		}
	}
	fmt.Fprintf(out, "; %d alternations", r.Alternations)
	if r.Nodes > 1 {
		fmt.Fprintf(out, "; %d nodes", r.Nodes)
	}
	if r.Spread {
		fmt.Fprint(out, ", clients spread over them")
	}
	header := []string{"shape", "sync", "peer mode", "Quire /s", "peer /s", "rate ratio", "spread", "p50 ratio", "server CPU ratio"}
	if r.NetworkDelay > 0 {
		fmt.Fprintf(out, "; network delay %s", time.Duration(r.NetworkDelay)*time.Microsecond)
		header = append(header, "achieved delay, ms")
	}
	fmt.Fprint(out, "\nA pair such as 1s : 2min gives Quire's value, then the peer's.\n\n")
	line, flush := markdownTable(out)
	line(header...)
	line(append([]string{"---", "---", "---"}, slices.Repeat([]string{"---:"}, len(header)-3)...)...)
	for _, c := range r.Rows {
		if len(c.Quires) == 0 {
			continue
		}
		sync := c.Syncs
		if c.PeerSyncs != c.Syncs {
			sync += " : " + c.PeerSyncs
		}
		cells := []string{
			c.Shape, sync, c.Mode, formatRate(c.Quires), formatRate(c.Peers), formatRatio(c.Ratio.Median),
			formatRatio(c.Ratio.Min) + "–" + formatRatio(c.Ratio.Max), formatRatio(c.P50.Median), formatRatio(c.CPU.Median),
		}
		if r.NetworkDelay > 0 {
			cells = append(cells, formatRoundTrip(c.Quires)+" : "+formatRoundTrip(c.Peers))
		}
		line(cells...)
	}
	return flush()
}

// markdownTable returns functions that add a line to an aligned table and that print the table.
func markdownTable(out io.Writer) (line func(cells ...string), flush func() error) {
	w := tabwriter.NewWriter(out, 0, 8, 1, ' ', 0)
	return func(cells ...string) { fmt.Fprintln(w, "| "+strings.Join(cells, "\t| ")+"\t|") }, w.Flush
}

// formatRate formats the median throughput of the runs.
func formatRate(runs []measurement) string {
	var rates []float64
	for _, s := range runs {
		rates = append(rates, s.PerSecond)
	}
	return fmt.Sprintf("%.0f", bench.Median(rates))
}

// formatRoundTrip formats the median of the runs' achieved network delays in milliseconds.
func formatRoundTrip(runs []measurement) string {
	var micros []float64
	for _, s := range runs {
		if s.Delays != nil && s.Delays.RoundTrip != nil {
			micros = append(micros, *s.Delays.RoundTrip)
		}
	}
	return fmt.Sprintf("%.1f", bench.Median(micros)/1000)
}

// formatRatio formats a ratio with about two significant digits.
func formatRatio(ratio float64) string {
	switch {
	case ratio == 0:
		return "–" // not measured
	case ratio >= 10:
		return fmt.Sprintf("%.0f×", ratio)
	case ratio >= 1:
		return fmt.Sprintf("%.1f×", ratio)
	}
	return fmt.Sprintf("%.2f×", ratio)
}

// write saves the report to a file as JSON.
func (r *report) write(name string) error {
	text, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(name, append(text, '\n'), 0o644)
}
