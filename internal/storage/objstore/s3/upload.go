package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/storage/objstore"
)

const (
	// partBuffers is the number of parts that one upload holds in memory and sends at the same time.
	partBuffers = 2
	// abortTimeout limits the cleanup after a failed upload, so that it cannot delay a shutdown for long.
	abortTimeout = 2 * time.Second
	// completeTimeoutFactor extends the timeout of the last request of an upload, during which the store joins the parts.
	completeTimeoutFactor = 8
)

// Put implements [objstore.Bucket]. A body of less than Config.PartBytes takes one request.
func (b *Bucket) Put(ctx context.Context, key string, body io.Reader) error {
	if buffer, ok := body.(*bytes.Buffer); ok && buffer.Len() < b.cfg.PartBytes {
		return b.putWhole(ctx, key, buffer.Bytes()) // saves a copy
	}
	first, err := b.readPart(body, make([]byte, 0, min(4<<10, b.cfg.PartBytes)))
	if err != nil {
		return err
	}
	if len(first) == b.cfg.PartBytes {
		return b.putMultipart(ctx, key, first, body)
	}
	return b.putWhole(ctx, key, first)
}

func (b *Bucket) putWhole(ctx context.Context, key string, data []byte) error {
	sum := contentMD5(data)
	return b.retry(ctx, objstore.OpPut, key, func(q *request) error {
		body := &revocableReader{data: data}
		defer body.revoke()
		_, err := b.core.PutObject(q.ctx, b.name, b.prefix+key, q.watch(body), int64(len(data)), sum, "",
			minio.PutObjectOptions{DisableContentSha256: true})
		return err
	})
}

// readPart reads the next part into buf, growing it as needed. The part is short only at the end of body. io.ReadFull
// cannot be used, because it makes a body that fails with io.ErrUnexpectedEOF look like one that has ended.
func (b *Bucket) readPart(body io.Reader, buf []byte) ([]byte, error) {
	for buf = buf[:0]; len(buf) < b.cfg.PartBytes; {
		if len(buf) == cap(buf) {
			buf = append(make([]byte, 0, min(8*cap(buf), b.cfg.PartBytes)), buf...)
		}
		n, err := body.Read(buf[len(buf):cap(buf)])
		if buf = buf[:len(buf)+n]; err == io.EOF {
			break
		} else if err != nil {
			return nil, err
		}
	}
	return buf, nil
}

func contentMD5(data []byte) string {
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (b *Bucket) putMultipart(ctx context.Context, key string, first []byte, body io.Reader) error {
	var id string
	attempts := 0
	err := b.retry(ctx, objstore.OpPut, key, func(q *request) (err error) {
		attempts++
		id, err = b.core.NewMultipartUpload(q.ctx, b.name, b.prefix+key, minio.PutObjectOptions{})
		return err
	})
	if err != nil {
		return err
	}
	parts, size, err := b.putParts(ctx, key, id, first, body)
	if err == nil {
		err = b.complete(ctx, key, id, parts, size)
	}
	// Cleaning up is best effort. An attempt whose response was lost may have started an upload too.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	if err != nil {
		_ = b.abort(ctx, key, id)
	} else if attempts > 1 {
		_ = b.AbortUploads(ctx, key)
	}
	return err
}

// putParts uploads first and then the rest of body. It returns the parts and their total size.
func (b *Bucket) putParts(ctx context.Context, key, id string, first []byte, body io.Reader) ([]minio.CompletePart, int64, error) {
	group, ctx := errgroup.WithContext(ctx)
	free := make(chan []byte, partBuffers)
	for range partBuffers - 1 {
		free <- make([]byte, b.cfg.PartBytes)
	}
	var sent []*minio.CompletePart
	var size int64
	group.Go(func() (err error) {
		for data := first; len(data) > 0; {
			part, buf := &minio.CompletePart{PartNumber: len(sent) + 1}, data
			sent, size = append(sent, part), size+int64(len(buf))
			group.Go(func() error {
				err := b.putPart(ctx, key, id, part, buf)
				if err == nil {
					free <- buf
				}
				return err
			})
			if len(buf) < b.cfg.PartBytes {
				break
			}
			select {
			case data = <-free:
			case <-ctx.Done():
				return ctx.Err()
			}
			if data, err = b.readPart(body, data); err != nil {
				return err
			}
		}
		return nil
	})
	if err := group.Wait(); err != nil {
		return nil, 0, err
	}
	parts := make([]minio.CompletePart, len(sent))
	for i, part := range sent {
		parts[i] = *part
	}
	return parts, size, nil
}

// putPart uploads one part and sets its ETag.
func (b *Bucket) putPart(ctx context.Context, key, id string, part *minio.CompletePart, data []byte) error {
	opts := minio.PutObjectPartOptions{Md5Base64: contentMD5(data), DisableContentSha256: true}
	return b.retry(ctx, objstore.OpPut, key, func(q *request) error {
		body := &revocableReader{data: data}
		defer body.revoke()
		stored, err := b.core.PutObjectPart(q.ctx, b.name, b.prefix+key, id, part.PartNumber, q.watch(body), int64(len(data)), opts)
		part.ETag = stored.ETag
		return err
	})
}

// complete finishes a multipart upload. If the response to a successful attempt is lost, the retry fails because the
// upload no longer exists. After a failed retry, complete therefore succeeds if the object has the expected size.
func (b *Bucket) complete(ctx context.Context, key, id string, parts []minio.CompletePart, size int64) error {
	attempts := 0
	err := b.retry(ctx, objstore.OpPut, key, func(q *request) error {
		attempts++
		q.stalled.Reset(completeTimeoutFactor * q.timeout)
		_, err := b.core.CompleteMultipartUpload(q.ctx, b.name, b.prefix+key, id, parts, minio.PutObjectOptions{})
		return err
	})
	if err != nil && attempts > 1 {
		if o, statErr := b.Stat(ctx, key); statErr == nil && o.Size == size {
			return nil
		}
	}
	return err
}

// AbortUploads implements [objstore.Bucket]. It lists by the exact key, because MinIO finds nothing for a shorter
// prefix.
func (b *Bucket) AbortUploads(ctx context.Context, key string) error {
	var found minio.ListMultipartUploadsResult
	err := b.retry(ctx, objstore.OpAbort, key, func(q *request) (err error) {
		found, err = b.core.ListMultipartUploads(q.ctx, b.name, b.prefix+key, "", "", "", listPageKeys)
		return ignoreMissingUpload(err)
	})
	for _, upload := range found.Uploads {
		if upload.Key == b.prefix+key {
			err = errors.Join(err, b.abort(ctx, key, upload.UploadID))
		}
	}
	return err
}

func (b *Bucket) abort(ctx context.Context, key, id string) error {
	return b.retry(ctx, objstore.OpAbort, key, func(q *request) error {
		return ignoreMissingUpload(b.core.AbortMultipartUpload(q.ctx, b.name, b.prefix+key, id))
	})
}

func ignoreMissingUpload(err error) error {
	if minio.ToErrorResponse(err).Code == minio.NoSuchUpload {
		return nil
	}
	return err
}

// revocableReader reads from a buffer until revoke is called, after which the buffer can safely be reused. It is needed
// because net/http may keep reading a request's body after the request has returned.
type revocableReader struct {
	mu   sync.Mutex
	data []byte
}

func (r *revocableReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.data) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

func (r *revocableReader) revoke() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.data = nil
}
