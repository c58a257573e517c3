package staticbase

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	_ "time/tzdata" // embeds the zip archive of time zones that openEmbeddedTimeZones reads
)

const (
	zipEnd         = "PK\x05\x06\x00\x00\x00\x00"
	zipEndSize     = 22
	maxZoneArchive = 2 << 20 // upper bound on the size of the time zone archive, which is about 400 kB
)

// openEmbeddedTimeZones returns the zip archive that package time/tzdata embeds in this program. The standard
// library does not export it, so this searches the executable for the zip's end-of-central-directory record.
func openEmbeddedTimeZones() (*zip.Reader, error) {
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	defer self.Close()
	// Read the executable in overlapping chunks, so that one of them contains the whole zip archive.
	window := make([]byte, 2*maxZoneArchive)
	for offset := int64(0); ; offset += maxZoneArchive {
		n, err := self.ReadAt(window, offset)
		if zones := findTimeZoneZip(window[:n]); zones != nil {
			return zones, nil
		}
		if errors.Is(err, io.EOF) {
			return nil, errors.New("time zone archive not found in the executable")
		}
		if err != nil {
			return nil, err
		}
	}
}

func findTimeZoneZip(data []byte) *zip.Reader {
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
