package bench

import (
	"runtime"
	"time"
)

// Result is the result of a run. Its JSON keys are stable, and values that could not be measured are null.
type Result struct {
	Shape    string   `json:"shape"`
	Settings Settings `json:"settings"`
	Machine  Machine  `json:"machine"`

	// Operations is the number of records acknowledged (produce, groups, queue), read (fetch, group), delivered
	// (fanout) or recovered (recovery) in Seconds. BytesPerSecond counts keys and values.
	Operations     uint64  `json:"operations"`
	Seconds        float64 `json:"seconds"`
	PerSecond      float64 `json:"per_second"`
	BytesPerSecond float64 `json:"bytes_per_second"`
	// Latency is a text label that states which latency the quantiles below measure.
	Latency string `json:"latency"`
	Quantiles
	// CPU is the broker's CPU time per operation. GeneratorCPU is the same for this process, including any
	// verification done during the measurement.
	CPU          *float64 `json:"cpu_us_per_op"`
	GeneratorCPU *float64 `json:"generator_cpu_us_per_op"`
	// Memory is the broker's resident memory at the end of the run.
	Memory *uint64 `json:"broker_memory_bytes"`
	// Fdatasyncs counts the broker's fdatasync calls during the run, and Syncs breaks them down by reason.
	Fdatasyncs *uint64           `json:"fdatasyncs"`
	Syncs      map[string]uint64 `json:"fdatasyncs_by_reason"`
	// Delays is set if the settings ask for a delay.
	Delays *Delays `json:"achieved_delays,omitempty"`

	// Errors counts the records that were not acknowledged. Verified is set if all others were read back and
	// checked, including their order.
	Errors   uint64 `json:"errors"`
	Verified bool   `json:"verified"`

	// Floor is set for topics that sync every write, and for the fetch workload, unless the run adds delays. The
	// ratios below compare the run with it:
	//
	//   - P50ToSync and P50ToAnswered divide P50 by SyncP50 and AnsweredP50.
	//   - RateToAnswered divides PerSecond by AnsweredRate.
	//   - WritesToAnswered divides WritesPerSecond by AnsweredWrites.
	//   - BytesToFloor and BytesToReceived divide BytesPerSecond, times the number
	//     of replicas, by Growing and Received. For fetch, BytesToFloor divides
	//     BytesPerSecond by Streaming.
	Floor            *Floor   `json:"floor"`
	P50ToSync        *float64 `json:"p50_to_sync"`
	P50ToAnswered    *float64 `json:"p50_to_answered_sync"`
	RateToAnswered   *float64 `json:"rate_to_answered,omitempty"`
	WritesToAnswered *float64 `json:"writes_to_answered,omitempty"`
	BytesToFloor     *float64 `json:"bytes_to_floor"`
	BytesToReceived  *float64 `json:"bytes_to_received,omitempty"`
	*RecoveryTimes   `json:",omitempty"`
	*SplitTimes      `json:",omitempty"`
	*FailoverTimes   `json:",omitempty"`
	*KeyedTimes      `json:",omitempty"`
	*WatchTimes      `json:",omitempty"`
	*QueueTimes      `json:",omitempty"`
	*GroupTimes      `json:",omitempty"`
	*BacklogTimes    `json:",omitempty"`
	*GroupsTimes     `json:",omitempty"`
	*VnodeTimes      `json:",omitempty"`
	*SecureTimes     `json:",omitempty"`
	*TopicsTimes     `json:",omitempty"`
}

// Machine describes the host of a run, without identifying it.
type Machine struct {
	Cores      int    `json:"cores"`
	OS         string `json:"os"`
	Arch       string `json:"arch"`
	Kernel     string `json:"kernel"`
	Filesystem string `json:"filesystem"`
	Go         string `json:"go"`
}

// MachineOf describes this machine and the file system of dir.
func MachineOf(dir string) Machine {
	return Machine{
		Cores: runtime.NumCPU(), OS: runtime.GOOS, Arch: runtime.GOARCH,
		Kernel: kernel(), Filesystem: filesystem(dir), Go: runtime.Version(),
	}
}

// RecoveryTimes reports the duration of a restart after a kill.
type RecoveryTimes struct {
	// Ready and First are the times from process start until the broker was ready and until the first record
	// was fetched. Replay is the recovery time that the broker reports.
	Ready  float64 `json:"ready_us"`
	First  float64 `json:"first_record_us"`
	Replay float64 `json:"replay_us"`
	// Acknowledged and Unknown count the records by their outcome when the broker was killed. UnknownThere
	// counts the records with an unknown outcome that were found after the restart.
	Acknowledged uint64 `json:"acknowledged"`
	Unknown      uint64 `json:"unknown"`
	UnknownThere uint64 `json:"unknown_there"`
}

// Count sets the operation count, the duration and the derived rates. weight is the size of one operation in
// bytes.
func (r *Result) Count(operations uint64, took time.Duration, weight float64) {
	r.Operations, r.Seconds = operations, took.Seconds()
	if took > 0 {
		r.PerSecond = float64(operations) / took.Seconds()
		r.BytesPerSecond = r.PerSecond * weight
	}
}

// setUsage fills in the resource usage of the broker and of this process.
func (r *Result) setUsage(u usage, own time.Duration, ownKnown bool) {
	each := func(d time.Duration) *float64 {
		v := micros(d) / float64(max(r.Operations, 1))
		return &v
	}
	if ownKnown {
		r.GeneratorCPU = each(own)
	}
	if !u.known() {
		return
	}
	r.CPU = each(u.cpu())
	memory := uint64(u.after[meterMemory])
	r.Memory = &memory
	by, all := u.syncs()
	r.Syncs, r.Fdatasyncs = by, &all
}

// ratios computes the ratios of the results to the hardware baseline in r.Floor.
func (r *Result) ratios() {
	f := r.Floor
	if f == nil {
		return
	}
	ratio := func(x, y float64) *float64 {
		if y <= 0 {
			return nil
		}
		v := x / y
		return &v
	}
	r.RateToAnswered = ratio(r.PerSecond, f.AnsweredRate)
	if r.KeyedTimes != nil {
		r.WritesToAnswered = ratio(r.WritesPerSecond, f.AnsweredWrites)
	}
	switch r.Shape {
	case Fetch:
		r.BytesToFloor = ratio(r.BytesPerSecond, f.Streaming)
		return
	case Produce:
	default:
		return
	}
	r.P50ToSync = ratio(r.P50, f.SyncP50)
	r.P50ToAnswered = ratio(r.P50, f.AnsweredP50)
	written := r.BytesPerSecond * float64(r.Settings.copies())
	r.BytesToFloor = ratio(written, f.Growing)
	r.BytesToReceived = ratio(written, f.Received)
}
