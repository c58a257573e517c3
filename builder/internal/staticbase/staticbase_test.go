package staticbase

import (
	"archive/tar"
	"bytes"
	"crypto/x509"
	"errors"
	"io"
	"testing"
	"time"
)

func TestLayerHasRootsZonesTmpAndUsers(t *testing.T) {
	t.Parallel()
	data, err := Layer()
	if err != nil {
		t.Fatal(err)
	}
	if again, _ := buildBaseImageLayer(); !bytes.Equal(data, again) {
		t.Error("two builds of the layer differ")
	}
	files, modes := map[string][]byte{}, map[string]int64{}
	for r := tar.NewReader(bytes.NewReader(data)); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		files[header.Name], _ = io.ReadAll(r)
		modes[header.Name] = header.Mode
	}
	if roots := files["etc/ssl/certs/ca-certificates.crt"]; !x509.NewCertPool().AppendCertsFromPEM(roots) || bytes.Count(roots, []byte("BEGIN")) < 50 {
		t.Errorf("got %d bytes of roots, want at least 50 certificates", len(roots))
	}
	for name, want := range map[string]int{"Africa/Abidjan": 0, "Europe/Oslo": 7200, "Asia/Kolkata": 19800, "Zulu": 0} {
		zone, err := time.LoadLocationFromTZData(name, files["usr/share/zoneinfo/"+name])
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, offset := time.Date(2024, 7, 1, 0, 0, 0, 0, zone).Zone(); offset != want {
			t.Errorf("%s: offset = %d, want %d", name, offset, want)
		}
	}
	if modes["tmp/"] != 0o1777 || !bytes.Contains(files["etc/passwd"], []byte("nobody:")) {
		t.Errorf("mode of /tmp = %o, passwd = %q", modes["tmp/"], files["etc/passwd"])
	}
}
