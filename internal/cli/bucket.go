package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

func (a *app) bucketCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "bucket",
		Short:   "Check a cluster's bucket, or recover a lost cluster from it",
		Example: "  quire bucket check\n  quire bucket recover --bucket s3://logs/quire --data ./quire-data",
		GroupID: groupBroker,
	}
	cmd.AddCommand(a.bucketCheckCommand(), a.bucketRecoverCommand(), a.bucketAdoptCommand())
	return cmd
}

// bucketCheckWait is added to --timeout for `bucket check`. It is long enough to list several million objects.
const bucketCheckWait = 30 * time.Minute

func (a *app) bucketCheckCommand() *cobra.Command {
	var options client.BucketCheck
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Find missing and orphaned objects",
		Long: "Make a broker list the cluster's bucket and compare it with the catalog. It reports the\n" +
			"objects that are missing or have the wrong size, orphans that nothing refers to, and the\n" +
			"objects of other clusters. It warns if versioning keeps the bucket from shrinking. It\n" +
			"does not read the objects. The exit status is 1 if an object is missing.",
		Example: "  quire bucket check\n  quire bucket check --delete-orphans",
		Args:    cobra.NoArgs,
	}
	cmd.Flags().BoolVar(&options.DeleteOrphans, "delete-orphans", false, "delete the orphans, unless another cluster may need them")
	cmd.RunE = a.run(func(ctx context.Context, _ []string) error {
		return a.withClientWait(ctx, bucketCheckWait, func(ctx context.Context, c *client.Client) error {
			report, err := c.Admin().CheckBucket(ctx, options)
			if err != nil {
				return explainBucketRequest(err)
			}
			if err := a.printBucketReport(&report); err != nil || report.Missing == 0 {
				return err
			}
			return failed(withHint(status.New(status.DataCorrupt, "%s has missing or wrongly sized objects: %d", report.Location, report.Missing),
				"put them back from a version or a replica of the bucket, or remove their records with `quire topic trim`"))
		})
	})
	return cmd
}

// explainBucketRequest adds a hint suited to `bucket check` and `bucket adopt` to err. The default hints are about
// conditional writes and unreachable brokers.
func explainBucketRequest(err error) error {
	code := status.CodeOf(err)
	if code == status.NotPermitted {
		return withHint(err, "you need the role admin, and the broker's keys need access to the bucket")
	}
	if code == status.ConditionFailed || code == status.Unavailable {
		return withHint(err, "`quire cluster status` shows the state of the bucket, and `quire bucket check` its owners")
	}
	return err
}

// bucketReportOut is the JSON output of `bucket check`. The keys are stable.
type bucketReportOut struct {
	Location    string             `json:"bucket"`
	Owner       string             `json:"owner"`
	Contested   bool               `json:"contested"`
	Objects     uint64             `json:"objects"`
	Bytes       uint64             `json:"bytes"`
	Missing     uint64             `json:"missing"`
	Orphans     uint64             `json:"orphans"`
	OrphanBytes uint64             `json:"orphan_bytes"`
	Deleted     uint64             `json:"deleted"`
	Findings    []bucketFindingOut `json:"findings"`
	Others      []bucketOwnerOut   `json:"other_owners"`
	Manifest    time.Time          `json:"recovery_manifest,omitzero"`
	Warnings    []string           `json:"warnings,omitempty"`
}

type bucketFindingOut struct {
	Kind  string `json:"kind"`
	Key   string `json:"key"`
	Topic string `json:"topic,omitempty"`
	Local bool   `json:"local,omitempty"`
}

type bucketOwnerOut struct {
	Owner     string `json:"owner"`
	Objects   uint64 `json:"objects"`
	Bytes     uint64 `json:"bytes"`
	Inherited uint64 `json:"inherited"`
}

func (a *app) printBucketReport(r *client.BucketReport) error {
	out := bucketReportOut{
		r.Location, r.Owner, r.Contested, r.Objects, r.Bytes, r.Missing, r.Orphans, r.OrphanBytes, r.Deleted,
		[]bucketFindingOut{},
		[]bucketOwnerOut{},
		r.Manifest, r.Warnings,
	}
	var text strings.Builder
	for _, f := range r.Findings {
		out.Findings = append(out.Findings, bucketFindingOut(f))
		fmt.Fprintf(&text, "%s %s", f.Kind, printable(f.Key))
		if f.Topic != "" {
			fmt.Fprintf(&text, " topic=%s local=%t", f.Topic, f.Local)
		}
		text.WriteByte('\n')
	}
	for _, o := range r.Others {
		out.Others = append(out.Others, bucketOwnerOut(o))
		fmt.Fprintf(&text, "other owner %s: objects=%d bytes=%d inherited=%d\n", o.Owner, o.Objects, o.Bytes, o.Inherited)
	}
	if a.json {
		return a.printJSON(out)
	}
	if unnamed := r.Missing + r.Orphans - uint64(len(r.Findings)); unnamed > 0 {
		fmt.Fprintf(a.stderr, "%d more missing or orphaned objects are counted but not listed\n", unnamed)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(&text, "WARNING: "+printable(warning))
	}
	if r.Contested {
		fmt.Fprintln(a.stderr, "a copy of this cluster uses the same objects; stop the copy, then run `quire bucket adopt --force`")
	}
	manifest := "none"
	if !r.Manifest.IsZero() {
		manifest = r.Manifest.Format(time.RFC3339)
	}
	_, err := fmt.Fprintf(a.stdout, "%schecked %s: owner=%s objects=%d bytes=%d missing=%d orphans=%d deleted=%d recovery-manifest=%s\n",
		&text, r.Location, r.Owner, r.Objects, r.Bytes, r.Missing, r.Orphans, r.Deleted, manifest)
	return err
}

func (a *app) bucketAdoptCommand() *cobra.Command {
	var options client.BucketAdoption
	cmd := &cobra.Command{
		Use:   "adopt [OWNER...]",
		Short: "Let a recovered cluster delete the objects of its original",
		Long: "A recovered cluster reads the objects of its original, but never deletes them, because\n" +
			"the original might still run. Once the original is gone for good, this command lets\n" +
			"retention delete them. Without arguments it adopts the cluster from which this one was\n" +
			"restored, and the owners of all objects that it refers to; `quire bucket check` lists all\n" +
			"owners.\n\n" +
			"With --force, it also lets a cluster continue whose disks were rolled back or copied. The\n" +
			"cluster gets a new owner ID, and writes recovery manifests under that.",
		Example: "  quire bucket adopt",
		Args:    cobra.ArbitraryArgs,
	}
	cmd.Flags().BoolVar(&options.Force, "force", false, "adopt even if the other cluster was running in the last three minutes")
	yes := yesFlag(cmd)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		if err := a.confirm(ctx, *yes, "This cluster will delete the adopted objects when it no longer needs them. "+
			"Their original cluster LOSES those records if it runs again."); err != nil {
			return err
		}
		options.Owners = args
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			adopted, err := c.Admin().AdoptBucket(ctx, options)
			switch {
			case err != nil:
				return explainBucketRequest(err)
			case a.json:
				return a.printJSON(struct {
					Adopted []string `json:"adopted"`
				}{append([]string{}, adopted...)})
			case len(adopted) == 0:
				_, err = fmt.Fprintln(a.stdout, "nothing to adopt")
				fmt.Fprintln(a.stderr, "`quire bucket check` lists the other owners, and `quire bucket adopt OWNER` adopts one")
			}
			for _, owner := range adopted {
				_, printed := fmt.Fprintln(a.stdout, "adopted", owner)
				err = errors.Join(err, printed)
			}
			return err
		})
	})
	return cmd
}
