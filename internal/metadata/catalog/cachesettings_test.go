package catalog

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/status"
)

func TestCacheSettingsApplyOnlyToTheirTypes(t *testing.T) {
	for _, c := range []struct {
		typ          TopicType
		compactAfter time.Duration
		evict, valid bool
	}{
		{Cache, time.Hour, true, true},
		{Counter, time.Hour, false, true},
		{Counter, 0, true, false},
		{Log, time.Hour, false, false},
		{Log, 0, true, false},
	} {
		s := DefaultSettings()
		s.CompactAfter, s.Evict = c.compactAfter, c.evict
		if err := checkSettings(c.typ, s); (err == nil) != c.valid || err != nil && status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("%+v: got %v", c, err)
		}
		equal(t, s.Needs(), feature.CacheSettings)
	}
}

func TestCacheSettingsRequireVersion10BesideBucket(t *testing.T) {
	s := example(t)
	addObjects(t, s)
	equal(t, s.minVersion(), 9)
	apply(t, s, createEvictingCache())
	equal(t, s.minVersion(), 10)
}
