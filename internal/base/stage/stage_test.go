package stage

import (
	"runtime/pprof"
	"strings"
	"testing"
)

func TestProfileShowsLatestStage(t *testing.T) {
	for _, s := range []Stage{Writer, LargeWrite} {
		s.Enter()
		var profile strings.Builder
		if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
			t.Fatal(err)
		}
		if labeled := strings.Contains(profile.String(), `"stage":"writer"`); labeled != (s == Writer) {
			t.Errorf("in stage %q, the profile is:\n%s", s, &profile)
		}
	}
}
