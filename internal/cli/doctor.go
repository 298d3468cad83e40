package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

func (a *app) doctorCommand() *cobra.Command {
	var repair bool
	cmd := &cobra.Command{
		Use:   "doctor DIR",
		Short: "Check and repair a data directory offline",
		Long: "Check a data directory and report each problem with its location and severity. The\n" +
			"broker must be stopped. Nothing is modified unless --repair is given. A repair keeps the\n" +
			"intact data and moves damaged files aside; consumers see lost records as gaps.\n\n" +
			"The exit status is 0 if the directory is intact or was repaired, and 1 if it is damaged.",
		Example: "  quire doctor ./quire-data\n  quire doctor ./quire-data --repair",
		GroupID: groupBroker,
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(_ context.Context, args []string) error {
			return a.doctor(args[0], repair)
		}),
	}
	cmd.Flags().BoolVar(&repair, "repair", false, "repair the damage where possible; copy the directory first")
	return cmd
}

func (a *app) doctor(dir string, repair bool) error {
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return withHint(usage("%s is not a directory", dir), "pass the data directory of `quire serve --data`")
	}
	store, isStandby := dir, storage.IsStandby(vfs.Default, dir)
	if isStandby && repair {
		return withHint(usage("%s is a standby, and a repair would give up records that its source has", dir), damagedStandbyHint)
	} else if isStandby {
		store = archive.StagedStore(vfs.Default, dir)
	}
	report, err := storage.Doctor(vfs.Default, store, repair)
	if err != nil {
		return err
	}
	left, lost := 0, uint64(0)
	for i, f := range report.Findings {
		if isStandby && f.Damage {
			report.Findings[i].Remedy = "copy it from the source again"
		}
		lost += f.Lost
		if f.Damage && !f.Repaired {
			left++
		}
	}
	if a.json {
		err = a.printJSON(reportJSON(dir, report, left == 0))
	} else {
		err = a.printReport(report, left, lost)
	}
	if err != nil || left == 0 {
		return err
	}
	err = status.New(status.DataCorrupt, "%s is damaged", dir)
	if isStandby {
		return withHint(err, damagedStandbyHint)
	}
	if repair {
		return withHint(err, "follow the advice printed with each finding that was not repaired")
	}
	return withHint(err, "copy the directory, then run `quire doctor %s --repair`", dir)
}

// printReport prints each finding with its remedy, followed by a line with the overall result.
func (a *app) printReport(r storage.Report, left int, lost uint64) error {
	var out []error
	say := func(format string, args ...any) {
		_, err := fmt.Fprintf(a.stdout, format, args...)
		out = append(out, err)
	}
	say("store %s: %s, %s, %s; the next start replays %s\n", r.Store, plural(r.Segments, "segment"),
		plural(r.Records, "record"), a.size(uint64(r.Bytes)), plural(r.Rounds, "journal commit"))
	damages := 0
	for _, f := range r.Findings {
		kind := "note"
		if f.Damage {
			kind = "damage"
			damages++
		}
		if f.Repaired {
			kind = "repaired"
		}
		say("%s: %s at byte %d: %s", kind, f.File, f.Offset, f.What)
		if f.Lost > 0 {
			say("; %s lost", plural(f.Lost, "record"))
		}
		say("\n    %s\n", f.Remedy)
	}
	switch {
	case left > 0:
		say("damaged\n")
	case damages > 0:
		say("repaired, %s lost\n", plural(lost, "record"))
	default:
		say("sound\n")
	}
	return errors.Join(out...)
}

// reportOut is the JSON form of a doctor report. The keys are stable.
type reportOut struct {
	Dir          string       `json:"dir"`
	Sound        bool         `json:"sound"`
	Store        string       `json:"store"`
	Segments     int          `json:"segments"`
	Records      uint64       `json:"records"`
	Bytes        int64        `json:"bytes"`
	ReplayRounds int          `json:"replay_rounds"`
	Written      uint64       `json:"written"`
	Findings     []findingOut `json:"findings"`
}

type findingOut struct {
	File     string `json:"file"`
	Offset   int64  `json:"offset"`
	What     string `json:"what"`
	Damage   bool   `json:"damage"`
	Lost     uint64 `json:"lost_records"`
	Repaired bool   `json:"repaired"`
	Remedy   string `json:"remedy"`
}

func reportJSON(dir string, r storage.Report, sound bool) reportOut {
	out := reportOut{dir, sound, r.Store, r.Segments, r.Records, r.Bytes, r.Rounds, r.Written, []findingOut{}}
	for _, f := range r.Findings {
		out.Findings = append(out.Findings, findingOut(f))
	}
	return out
}
