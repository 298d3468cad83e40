//go:build ci

package backup_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

func TestGroupsAndQueuesReportFailingBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, bucket := newTiered(t)
		ctx := t.Context()
		bucket.Fail(objstore.ErrDenied)
		behind, ahead, queue := c.Group("orders", "behind"), c.Group("orders", "ahead"), c.Queue("orders", "q")
		_, err := behind.Reset(ctx, client.FromStart())
		must(t, err)
		_, err = ahead.Reset(ctx, client.FromEnd())
		must(t, err)
		c.produce(1)

		limited, cancel := context.WithTimeout(ctx, 25*time.Second)
		defer cancel()
		if _, err := queue.Claim(limited, 1); status.CodeOf(err) != status.Unavailable || !strings.Contains(err.Error(), "access denied") {
			t.Errorf("the claim returned %v, want unavailable with the bucket's error", err)
		}
		for name, why := range map[string]func(context.Context) (client.Diagnosis, error){"group": behind.Why, "queue": queue.Why} {
			d, err := why(ctx)
			if err != nil || d.Cause != diagnosis.BucketUnavailable || !strings.Contains(d.What, "access denied") || d.Also != "" {
				t.Errorf("%s: %+v, %v; want the bucket as the cause", name, d, err)
			}
		}
		if d, err := ahead.Why(ctx); err != nil || d.Cause != diagnosis.NoMembers || !strings.Contains(d.Also, "access denied") {
			t.Errorf("a group that needs only local records: %+v, %v; want the bucket as a note", d, err)
		}
		bucket.Inject(nil)
		if d, err := behind.Why(ctx); err != nil || d.Cause != diagnosis.NoMembers {
			t.Errorf("after the outage: %+v, %v", d, err)
		}
	})
}
