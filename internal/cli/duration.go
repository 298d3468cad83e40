package cli

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// durationFlag is a flag value for a non-negative duration. It accepts Go's syntax plus a unit for days.
type durationFlag time.Duration

// durationVar defines a flag of type durationFlag.
func durationVar(flags *pflag.FlagSet, d *time.Duration, name string, value time.Duration, what string) {
	*d = value
	flags.Var((*durationFlag)(d), name, what)
}

func (s *durationFlag) String() string { return time.Duration(*s).String() }

// Type implements pflag.Value.
func (s *durationFlag) Type() string { return "duration" }

// Set implements pflag.Value.
func (s *durationFlag) Set(text string) error {
	d, err := catalog.ParseDuration(text)
	if err != nil {
		return err
	}
	*s = durationFlag(d)
	return nil
}
