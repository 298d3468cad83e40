// Package s3 implements [objstore.Bucket] for stores that speak the S3 protocol. Only the quire program links it.
//
// It uses the subset of the protocol that all such stores support: Content-MD5 as the only checksum, no chunked
// encoding, no conditional requests, and parts of equal size. Timeouts and retries are implemented here, so minio's own
// retries are off. The package contacts no host but the endpoint, unless Config.UseRole is set.
package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/quirelog/quire/internal/storage/objstore"
)

// Bucket is a prefix of an S3 bucket.
type Bucket struct {
	cfg          Config
	name, prefix string
	core         *minio.Core
	keys         *keyProvider
	signer       *credentials.Credentials
}

// Open validates the configuration and reads the credentials. It makes no request, so it succeeds while the store is
// down. Errors have the code invalid_argument.
func Open(cfg Config) (b *Bucket, err error) {
	b = &Bucket{}
	if b.name, b.prefix, err = parseLocation(cfg.URL); err != nil {
		return nil, err
	}
	if b.cfg, err = cfg.withDefaults(); err != nil {
		return nil, err
	}
	endpoint, err := parseEndpoint(b.cfg.Endpoint)
	if err != nil {
		return nil, err
	}
	if b.keys, err = newKeyProvider(&b.cfg); err != nil {
		return nil, err
	}
	b.signer = credentials.New(b.keys)
	b.core, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds: b.signer, Secure: endpoint.Scheme == "https", Region: b.cfg.Region, Transport: b.cfg.Transport, MaxRetries: 1,
	})
	if err != nil {
		return nil, invalid("the bucket's endpoint: %w", err)
	}
	b.core.SetS3EnableDualstack(false) // private endpoints in a VPC serve only the plain host name
	return b, nil
}

// String implements [objstore.Bucket].
func (b *Bucket) String() string { return strings.TrimSuffix(scheme+b.name+"/"+b.prefix, "/") }

// ReadAt implements [objstore.Bucket]. If a response breaks off, the next request asks only for the rest.
func (b *Bucket) ReadAt(ctx context.Context, key string, p []byte, offset int64) (int, error) {
	done := 0
	err := b.retry(ctx, objstore.OpRead, key, func(q *request) error {
		n, err := b.readRange(q, key, p[done:], offset+int64(done))
		done, q.advanced = done+n, n > 0
		return err
	})
	return done, b.confirmMissing(ctx, objstore.OpRead, key, err)
}

func (b *Bucket) readRange(q *request, key string, p []byte, offset int64) (int, error) {
	var opts minio.GetObjectOptions
	if err := opts.SetRange(offset, offset+int64(len(p))-1); err != nil {
		return 0, err
	}
	body, info, header, err := b.core.GetObject(q.ctx, b.name, b.prefix+key, opts)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return 0, nil // the object ends before offset
	}
	if err != nil {
		return 0, err
	}
	defer body.Close()
	first, last := int64(0), info.Size-1
	if span := header.Get("Content-Range"); span != "" {
		if _, err := fmt.Sscanf(span, "bytes %d-%d/", &first, &last); err != nil {
			return 0, fmt.Errorf("invalid Content-Range %q", span)
		}
	}
	if first != offset || last < first-1 {
		return 0, fmt.Errorf("the store returned bytes %d to %d for a request from byte %d", first, last, offset)
	}
	return io.ReadFull(q.watch(body), p[:min(int64(len(p)), last-first+1)])
}

// Stat implements [objstore.Bucket].
func (b *Bucket) Stat(ctx context.Context, key string) (o objstore.Object, err error) {
	err = b.retry(ctx, objstore.OpStat, key, func(q *request) error {
		info, err := b.core.StatObject(q.ctx, b.name, b.prefix+key, minio.StatObjectOptions{})
		o = objstore.Object{Key: key, Size: info.Size, Modified: info.LastModified}
		return err
	})
	return o, b.confirmMissing(ctx, objstore.OpStat, key, err)
}

// confirmMissing returns err, but first verifies an ErrNotFound by listing the key. If the listing fails or shows the
// object, it returns a different error. Callers treat a missing object as lost data, and status 404 alone does not
// prove that: a missing bucket or a misconfigured proxy causes it too.
func (b *Bucket) confirmMissing(ctx context.Context, op objstore.Op, key string, err error) error {
	if !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	page, listErr := b.listPage(ctx, op, key, "", 1)
	if listErr != nil {
		return listErr
	}
	if len(page) > 0 && page[0].Key == key {
		return b.failure(op, key, objstore.ErrUnavailable, errors.New("the store lists the object but responded with status 404"))
	}
	return err
}

// listPageKeys is the largest page that stores return.
const listPageKeys = 1000

// List implements [objstore.Bucket].
func (b *Bucket) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for after := ""; ; {
			page, err := b.listPage(ctx, objstore.OpList, prefix, after, listPageKeys)
			if err != nil {
				yield(objstore.Object{}, err)
				return
			}
			for _, o := range page {
				if after = o.Key; !yield(o, nil) {
					return
				}
			}
			if len(page) < listPageKeys {
				return
			}
		}
	}
}

// listPage returns up to limit objects whose keys start with prefix and sort after the given key.
func (b *Bucket) listPage(ctx context.Context, op objstore.Op, prefix, after string, limit int) (page []objstore.Object, err error) {
	opts := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, MaxKeys: limit, FetchOwner: new(bool)}
	if after != "" {
		opts.StartAfter = b.prefix + after
	}
	err = b.retry(ctx, op, prefix, func(q *request) error {
		page = page[:0]
		for info := range b.core.ListObjectsIter(q.ctx, b.name, opts) {
			if info.Err != nil {
				return info.Err
			}
			key := strings.TrimPrefix(info.Key, b.prefix)
			if page = append(page, objstore.Object{Key: key, Size: info.Size, Modified: info.LastModified}); len(page) == limit {
				return nil
			}
		}
		return q.ctx.Err() // minio ends the sequence silently when the context ends
	})
	return page, err
}

// Delete implements [objstore.Bucket].
func (b *Bucket) Delete(ctx context.Context, key string) error {
	err := b.retry(ctx, objstore.OpDelete, key, func(q *request) error {
		return b.core.RemoveObject(q.ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})
	})
	if err = b.confirmMissing(ctx, objstore.OpDelete, key, err); errors.Is(err, objstore.ErrNotFound) {
		return nil // Google Cloud Storage reports a missing object; S3 does not
	}
	return err
}
