// Package staticbase generates the default base layer for statically linked programs: CA roots, time zones, /tmp and
// /etc/passwd. All of its data is linked into the calling program, so the layer is the same on every builder of a
// release and needs no registry, and a machine's private CAs never enter an image. The data comes from x509roots and
// time/tzdata, so updating Go and x509roots updates the layer.
package staticbase

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const (
	passwd = `root:x:0:0:root:/root:/sbin/nologin
nonroot:x:65532:65532:nonroot:/tmp:/sbin/nologin
nobody:x:65534:65534:nobody:/nonexistent:/sbin/nologin
`
	group = "root:x:0:\nnonroot:x:65532:\nnobody:x:65534:\n"
)

// Layer returns the layer as a tar, which the caller must not modify. It is uncompressed, so its
// digest does not depend on a compressor's version.
func Layer() ([]byte, error) { return layer() }

var layer = sync.OnceValues(buildBaseImageLayer)

func buildBaseImageLayer() ([]byte, error) {
	files := map[string][]byte{
		"etc/passwd":        []byte(passwd),
		"etc/group":         []byte(group),
		"etc/nsswitch.conf": []byte("passwd: files\ngroup: files\nhosts: files dns\n"),
		// Store the CA certificates only at this path. A user can then replace all trusted CAs by mounting a
		// directory over /etc/ssl/certs.
		"etc/ssl/certs/ca-certificates.crt": rootCertificates(),
	}
	zones, err := openEmbeddedTimeZones()
	if err != nil {
		return nil, fmt.Errorf("read the embedded time zone database: %w", err)
	}
	for _, zone := range zones.File {
		if files["usr/share/zoneinfo/"+zone.Name], err = fs.ReadFile(zones, zone.Name); err != nil {
			return nil, err
		}
	}
	return createTar(files, map[string]int64{"tmp": 0o1777, "root": 0o700})
}

// rootCertificates returns Mozilla's root CA certificates as PEM. It omits roots that have a "distrust after"
// date, because a PEM bundle cannot carry that restriction.
func rootCertificates() []byte {
	var all []byte
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}

func createTar(files map[string][]byte, directories map[string]int64) ([]byte, error) {
	for name := range files {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			directories[dir] = 0o755
		}
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range append(slices.Sorted(maps.Keys(directories)), slices.Sorted(maps.Keys(files))...) {
		header := &tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(files[name])), ModTime: time.Unix(0, 0), Format: tar.FormatUSTAR}
		if mode, ok := directories[name]; ok {
			header.Name, header.Typeflag, header.Mode = name+"/", tar.TypeDir, mode
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(files[name]); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}
