package cli

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/base/buildinfo"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// build describes the version and the build of this binary.
type build struct {
	Version string         `json:"version"`
	Commit  string         `json:"commit"`
	Dirty   bool           `json:"modified"`
	Go      string         `json:"go"`
	System  string         `json:"system"`
	Formats map[string]int `json:"formats"`
}

func buildVersion() build {
	return build{
		Version: buildinfo.Version(), Commit: buildinfo.Commit(), Dirty: buildinfo.Modified(),
		Go: runtime.Version(), System: runtime.GOOS + "/" + runtime.GOARCH,
		Formats: map[string]int{
			"batch": batch.KafkaFormVersion, "catalog": catalog.SnapshotVersion, "protocol": wire.Version,
			"raft": controlplane.RecordVersion,
		},
	}
}

// addVersionFlag makes `quire --version` print the first line of `quire version`.
func addVersionFlag(root *cobra.Command) {
	root.Version = buildinfo.Version()
	root.Flags().Bool("version", false, "print the version") // declared here so that cobra does not add -v
	root.SetVersionTemplate("quire {{.Version}}\n")
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print version, commit, Go version and format versions",
		Example: "  quire version --json",
		Args:    cobra.NoArgs,
		RunE: a.run(func(context.Context, []string) error {
			b := buildVersion()
			if a.json {
				return a.printJSON(b)
			}
			commit := b.Commit
			if b.Dirty {
				commit += " (modified)"
			}
			formats := ""
			for _, name := range slices.Sorted(maps.Keys(b.Formats)) {
				formats += fmt.Sprintf(" %s=%d", name, b.Formats[name])
			}
			_, err := fmt.Fprintf(a.stdout, "quire %s\ncommit %s\ngo %s %s\nformats%s\n",
				b.Version, commit, strings.TrimPrefix(b.Go, "go"), b.System, formats)
			return err
		}),
	}
}
