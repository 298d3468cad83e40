// Command image writes Quire's container image for one architecture, without a container engine or a base image.
//
// The output is a tar file that is both an OCI image layout and an archive for `docker load`. It depends only on the
// inputs, so it is reproducible. The Dockerfile describes the same image, and packaging/test-release.sh compares them.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// userID is the user and group of the broker. Minimal images conventionally use this ID.
const userID = 65532

type options struct {
	binary, certificates, docs, arch, version, commit, out string
	created                                                time.Time
}

func main() {
	var o options
	flag.StringVar(&o.binary, "binary", "", "static Linux binary of quire")
	flag.StringVar(&o.certificates, "certificates", "", "root certificates (PEM)")
	flag.StringVar(&o.docs, "docs", "", "directory with LICENSE and NOTICE")
	flag.StringVar(&o.arch, "arch", "", "architecture of the binary: amd64 or arm64")
	flag.StringVar(&o.version, "version", "", "version, which is also the tag")
	flag.StringVar(&o.commit, "commit", "", "commit that the binary was built from")
	flag.StringVar(&o.out, "out", "", "tar file to write")
	created := flag.Int64("time", 0, "time of the image and its files, in Unix seconds")
	flag.Parse()
	o.created = time.Unix(*created, 0).UTC()
	var err error
	flag.VisitAll(func(f *flag.Flag) {
		if f.Value.String() == "" {
			err = fmt.Errorf("-%s is required", f.Name)
		}
	})
	if err == nil {
		err = writeImage(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// object is a JSON object. Its keys are encoded in sorted order.
type object = map[string]any

func writeImage(o options) error {
	layer, err := rootFileSystem(o)
	if err != nil {
		return err
	}
	var compressed bytes.Buffer
	zw := gzip.NewWriter(&compressed)
	if _, err := zw.Write(layer); err != nil {
		return err
	}
	if err := zw.Close(); err != nil {
		return err
	}
	config := encode(imageConfig(o, digest(layer)))
	const manifestType = "application/vnd.oci.image.manifest.v1+json"
	manifest := encode(object{
		"schemaVersion": 2, "mediaType": manifestType,
		"config": descriptor("application/vnd.oci.image.config.v1+json", config),
		"layers": []object{descriptor("application/vnd.oci.image.layer.v1.tar+gzip", compressed.Bytes())},
	})
	name := "quire:" + o.version
	indexed := descriptor(manifestType, manifest)
	indexed["platform"] = object{"os": "linux", "architecture": o.arch}
	indexed["annotations"] = object{"org.opencontainers.image.ref.name": o.version}
	archive, err := tarFile(o.created, []entry{
		{name: "blobs/"},
		{name: "blobs/sha256/"},
		{name: blobPath(config), data: config},
		{name: blobPath(manifest), data: manifest},
		{name: blobPath(compressed.Bytes()), data: compressed.Bytes()},
		{name: "oci-layout", data: encode(object{"imageLayoutVersion": "1.0.0"})},
		{name: "index.json", data: encode(object{"schemaVersion": 2, "manifests": []object{indexed}})},
		{name: "manifest.json", data: encode([]object{{
			"Config": blobPath(config), "RepoTags": []string{name}, "Layers": []string{blobPath(compressed.Bytes())},
		}})},
	})
	if err != nil {
		return err
	}
	return os.WriteFile(o.out, archive, 0o644)
}

func imageConfig(o options, layerDigest string) object {
	return object{
		"os": "linux", "architecture": o.arch, "created": o.created,
		"rootfs":  object{"type": "layers", "diff_ids": []string{layerDigest}},
		"history": []object{{"created": o.created, "created_by": "packaging/release.sh"}},
		"config": object{
			"User":       fmt.Sprintf("%d:%[1]d", userID),
			"Entrypoint": []string{"/usr/bin/quire"},
			"Cmd":        []string{"serve"},
			// These addresses are not loopback, so the broker requires TLS and authentication.
			"Env": []string{
				"PATH=/usr/bin", "QUIRE_DATA=/data",
				"QUIRE_LISTEN=0.0.0.0:4600", "QUIRE_PEER=0.0.0.0:4601", "QUIRE_HTTP=0.0.0.0:4680",
			},
			"WorkingDir":   "/data",
			"Volumes":      object{"/data": object{}},
			"ExposedPorts": object{"4600/tcp": object{}, "4601/tcp": object{}, "4680/tcp": object{}},
			"Healthcheck": object{
				"Test": []string{"CMD", "/usr/bin/quire", "health"}, "Interval": 10 * time.Second, "StartPeriod": time.Minute,
			},
			"Labels": object{
				"org.opencontainers.image.title":       "Quire",
				"org.opencontainers.image.description": "A replicated log for streams, queues, caches and counters",
				"org.opencontainers.image.source":      "https://github.com/quirelog/quire",
				"org.opencontainers.image.licenses":    "Apache-2.0",
				"org.opencontainers.image.version":     o.version,
				"org.opencontainers.image.revision":    o.commit,
				"org.opencontainers.image.created":     o.created,
			},
		},
	}
}

// rootFileSystem returns the image's only layer, uncompressed.
func rootFileSystem(o options) ([]byte, error) {
	binary, binaryErr := os.ReadFile(o.binary)
	certificates, certificatesErr := os.ReadFile(o.certificates)
	license, licenseErr := os.ReadFile(filepath.Join(o.docs, "LICENSE"))
	notice, noticeErr := os.ReadFile(filepath.Join(o.docs, "NOTICE"))
	if err := errors.Join(binaryErr, certificatesErr, licenseErr, noticeErr); err != nil {
		return nil, err
	}
	if !x509.NewCertPool().AppendCertsFromPEM(certificates) {
		return nil, fmt.Errorf("%s has no PEM certificates", o.certificates)
	}
	return tarFile(o.created, []entry{
		{name: "data/", mode: 0o700, owner: userID},
		{name: "etc/"},
		{name: "etc/group", data: fmt.Appendf(nil, "quire:x:%d:\n", userID)},
		{name: "etc/passwd", data: fmt.Appendf(nil, "quire:x:%d:%[1]d::/data:/sbin/nologin\n", userID)},
		{name: "etc/ssl/"},
		{name: "etc/ssl/certs/"},
		{name: "etc/ssl/certs/ca-certificates.crt", data: certificates},
		{name: "tmp/", mode: 0o1777},
		{name: "usr/"},
		{name: "usr/bin/"},
		{name: "usr/bin/quire", mode: 0o755, data: binary},
		{name: "usr/share/"},
		{name: "usr/share/doc/"},
		{name: "usr/share/doc/quire/"},
		{name: "usr/share/doc/quire/LICENSE", data: license},
		{name: "usr/share/doc/quire/NOTICE", data: notice},
	})
}

// entry is a member of a tar file.
type entry struct {
	name  string // ends with a slash for a directory
	mode  int64  // by default 0644, or 0755 for a directory
	owner int
	data  []byte
}

func tarFile(modified time.Time, entries []entry) ([]byte, error) {
	var b bytes.Buffer
	tw := tar.NewWriter(&b)
	for _, e := range entries {
		h := &tar.Header{
			Typeflag: tar.TypeReg, Name: e.name, Mode: 0o644, Size: int64(len(e.data)),
			Uid: e.owner, Gid: e.owner, ModTime: modified,
		}
		if strings.HasSuffix(e.name, "/") {
			h.Typeflag, h.Mode = tar.TypeDir, 0o755
		}
		if e.mode != 0 {
			h.Mode = e.mode
		}
		if err := tw.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := tw.Write(e.data); err != nil {
			return nil, err
		}
	}
	err := tw.Close()
	return b.Bytes(), err
}

func digest(blob []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(blob)) }

func blobPath(blob []byte) string { return "blobs/" + strings.Replace(digest(blob), ":", "/", 1) }

func descriptor(mediaType string, blob []byte) object {
	return object{"mediaType": mediaType, "digest": digest(blob), "size": len(blob)}
}

// encode returns v as JSON. All values in this program can be encoded.
func encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}
