package staticbase

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	_ "time/tzdata" // links the archive that zoneDatabase finds
)

const (
	zipEnd         = "PK\x05\x06\x00\x00\x00\x00"
	zipEndSize     = 22
	maxZoneArchive = 2 << 20 // it has about 400 kB
)

// zoneDatabase returns the zip archive that package time/tzdata links into this program. The
// standard library does not export it, so it is located in the executable by its end record.
func zoneDatabase() (*zip.Reader, error) {
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	defer self.Close()
	// The windows overlap, so one of them contains the whole archive.
	window := make([]byte, 2*maxZoneArchive)
	for offset := int64(0); ; offset += maxZoneArchive {
		n, err := self.ReadAt(window, offset)
		if zones := findZones(window[:n]); zones != nil {
			return zones, nil
		}
		if errors.Is(err, io.EOF) {
			return nil, errors.New("it is not in the executable")
		}
		if err != nil {
			return nil, err
		}
	}
}

func findZones(data []byte) *zip.Reader {
	for at := bytes.LastIndex(data, []byte(zipEnd)); at >= 0; at = bytes.LastIndex(data[:at], []byte(zipEnd)) {
		archive, err := zip.NewReader(bytes.NewReader(data), int64(min(at+zipEndSize, len(data))))
		if err != nil {
			continue
		}
		if utc, err := fs.ReadFile(archive, "Etc/UTC"); err == nil && bytes.HasPrefix(utc, []byte("TZif")) {
			return archive
		}
	}
	return nil
}
