//go:build ci

package compat

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
)

// savedBucket holds the objects that tools/released.sh has saved, under the location that they were written to.
type savedBucket struct{ *faultbucket.Bucket }

func (savedBucket) String() string { return "s3://test/fixture" }

// loadBucket returns the bucket of an unpacked archive, or nil if its build had no buckets.
func loadBucket(t *testing.T, dir string) objstore.Bucket {
	t.Helper()
	bucket, objects := savedBucket{faultbucket.New()}, os.DirFS(filepath.Join(dir, "bucket"))
	err := fs.WalkDir(objects, ".", func(key string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(objects, key)
		bucket.Set(key, data)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	return bucket
}

// checkTiered reads the tiered topic of an unpacked archive.
func checkTiered(t *testing.T, cfg node.Config) {
	t.Helper()
	b, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if d, err := b.Health.DescribeTopic(t.Context(), "history"); err != nil || d.ReleasedBytes() == 0 {
		t.Fatalf("the topic has no released segments: %+v, %v", d.Ranges, err)
	}
	n := 0
	for req, atEnd := (logreader.FetchRequest{Topic: "history"}), false; !atEnd; {
		d, err := b.Logs.Fetch(t.Context(), req)
		if err == nil {
			err = d.Each(new(batch.Reader), func(v *batch.View, _ int) error {
				if n++; !strings.HasPrefix(string(v.Value), fmt.Sprint(n, " ")) {
					return fmt.Errorf("record %d has the value %.10q", n, v.Value)
				}
				return nil
			})
		}
		if err != nil {
			t.Fatal(err)
		}
		req.Start, atEnd = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}, d.AtEnd
	}
	if s, err := b.Health.ClusterStatus(t.Context()); err != nil || n != 6 || s.Bucket.GetRetiredObjects() == 0 {
		t.Errorf("%d records and the bucket %v, %v; want 6 records and retired objects", n, s.Bucket, err)
	}
}
