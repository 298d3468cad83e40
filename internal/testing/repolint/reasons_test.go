package repolint

import (
	"go/ast"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// comparedByReleases has the reasons, by the names of their constants, whose messages released nodes and clients compare.
var comparedByReleases = map[string]status.Reason{
	"ReasonObjectNotFound": status.ReasonObjectNotFound, "ReasonQuotaReached": status.ReasonQuotaReached,
	"ReasonBucketUnavailable": status.ReasonBucketUnavailable, "ReasonQueueReadFailed": status.ReasonQueueReadFailed,
	"ReasonQueueBucketUnavailable": status.ReasonQueueBucketUnavailable, "ReasonKeyChanged": status.ReasonKeyChanged,
	"ReasonOtherKeyChanged": status.ReasonOtherKeyChanged, "ReasonKeysApart": status.ReasonKeysApart,
	"ReasonNotInteger": status.ReasonNotInteger, "ReasonNotFloat": status.ReasonNotFloat, "ReasonIntegerOverflow": status.ReasonIntegerOverflow,
	"ReasonNotFinite": status.ReasonNotFinite, "ReasonValueTooLong": status.ReasonValueTooLong,
}

func TestMessagesThatReleasesCompareKeepTheirWording(t *testing.T) {
	tree, verb, created := repository(t), regexp.MustCompile(`%[a-z]`), map[status.Reason]bool{}
	for _, s := range tree.ofModule() {
		if s.test {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || lastName(call.Fun) != "NewReason" {
				return true
			}
			reason, compared := comparedByReleases[lastName(call.Args[0])]
			if literal, ok := call.Args[1].(*ast.BasicLit); ok && compared {
				created[reason] = true
				message, _ := strconv.Unquote(literal.Value)
				if reason == status.ReasonQueueBucketUnavailable {
					message = strings.Replace(message, "%w", "an error of the bucket", 1)
				}
				if wire.ReceivedReason("", reason.Code(), verb.ReplaceAllString(message, "x")) != reason {
					t.Errorf("%s: released versions would not recognize this message as %s; see internal/format/wire/compat.go", tree.at(call.Pos()), reason)
				}
			}
			return true
		})
	}
	for _, reason := range comparedByReleases {
		if !created[reason] {
			t.Errorf("no call of status.NewReason has a literal message for %s", reason)
		}
	}
}

func TestErrorsPageListsAllReasons(t *testing.T) {
	var b strings.Builder
	b.WriteString("| reason | code | meaning |\n|---|---|---|\n")
	for _, r := range status.Reasons() {
		b.WriteString("| `" + string(r.Reason) + "` | `" + string(r.Code) + "` | " + r.Description + " |\n")
	}
	checkTable(t, "docs/reference/errors.md", "reasons", b.String())
}
