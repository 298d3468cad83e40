//go:build ci

package backup_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func (s *site) segmentFiles() (paths []string) {
	for _, f := range s.disk.Files() {
		if strings.HasSuffix(f.Path, ".seg") {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

func TestStandbyDownloadsDamagedSegmentsAgain(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		c.close()
		for _, path := range s.segmentFiles() { // a sealed one and an open one
			must(t, s.disk.FlipBit(path, 10_000, 1))
		}
		var duringLastDownload *site
		bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if op == objstore.OpRead && strings.Contains(key, "/pieces/") {
				duringLastDownload = s.crashed()
			}
			return faultbucket.Fault{}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		must(t, s.follow().Run(ctx, time.Second))
		s.wantRecords(5)
		duringLastDownload.wantRecords(5)
	})
}

func TestStandbyRemembersDamageUntilItIsRepaired(t *testing.T) {
	withSites(t, func(t *testing.T, _ *cluster, bucket *faultbucket.Bucket, s *site) {
		must(t, s.disk.FlipBit(s.segmentFiles()[0], 10_000, 1))
		s.Source.Bucket = nil
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		f := s.follow()
		must(t, f.Run(ctx, time.Second))
		must(t, f.Close())
		expect(t, "damaged without the source", ok(s.crashed().promote(forced)).Damaged, "true")
		s.Source.Bucket = bucket
		expect(t, "damaged", ok(s.promote(forced)).Damaged, "false")
		s.wantRecords(5)
	})
}

func TestStandbyReportsMissingSegment(t *testing.T) {
	withSites(t, func(t *testing.T, _ *cluster, _ *faultbucket.Bucket, s *site) {
		must(t, s.disk.RemoveFile(s.segmentFiles()[0]))
		wantFailure(t, s.round(), status.DataCorrupt, "missing")
		expect(t, "damaged", ok(standby.ReadStatus(s.FS, s.Dir)).Damaged, "true")
	})
}

func TestStandbyDoesNotConfirmAbandonedPromotion(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, _ *faultbucket.Bucket, s *site) {
		ok(c.Admin().SetReadOnly(t.Context(), true))
		virtual.Sleep(10 * time.Second)
		for range 2 {
			expect(t, "lossless", ok(s.promote(standby.PromoteOptions{})).Lossless, "true")
		}
		ok(c.Admin().ForceWritable(t.Context()))
		c.publish(1)
		_, err := s.promote(forced)
		wantFailure(t, err, status.ConditionFailed, "empty directory")
	})
}

func TestStandbyFencesOnRepeatedPromotion(t *testing.T) {
	withSites(t, func(t *testing.T, c *cluster, bucket *faultbucket.Bucket, s *site) {
		s.Source.Bucket = nil
		expect(t, "fenced without the bucket", ok(s.promote(forced)).Fenced, "false")
		s.Source.Bucket = bucket
		expect(t, "fenced without accepting the loss", ok(s.promote(standby.PromoteOptions{})).Fenced, "false")
		expect(t, "fenced", ok(s.promote(forced)).Fenced, "true")
		c.publish(0)
		expect(t, "read-only", ok(c.Admin().ReadOnly(t.Context())).ReadOnly, "true")
	})
}
