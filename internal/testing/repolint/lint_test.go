//go:build ci

package repolint

import (
	"strings"
	"testing"
)

// The tests in this file take about a minute. `.ci/run lint` runs them.

func TestVetIsSilent(t *testing.T) {
	t.Parallel()
	repository(t)
	run(t, nil, "go", "vet", "-tags=ci,scale", "./...")
}

func TestStaticcheckIsSilent(t *testing.T) {
	t.Parallel()
	repository(t)
	tool(t, "staticcheck", "-tags=ci,scale", "-checks", strings.Join(staticChecks, ","), "./...")
}

// staticChecks enables all staticcheck checks except quick fixes and those that conflict with this repository's
// style. Package comments have their own rule here, doc comments need not start with the name, and initialisms
// follow the usage of their domain.
var staticChecks = []string{"all", "-ST1000", "-ST1020", "-ST1021", "-ST1022", "-ST1003", "-QF*"}
