package archive_test

import (
	"archive/tar"
	"bytes"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
)

func TestDatedFileGetsAnotherTimeOnlyIfContentChanges(t *testing.T) {
	t.Parallel()
	timeOf := func(page string) time.Time {
		var packed bytes.Buffer
		if err := archive.PackDated(&packed, []archive.Entry{archive.Text("index.html", page)}); err != nil {
			t.Fatal(err)
		}
		header, err := tar.NewReader(&packed).Next()
		if err != nil {
			t.Fatal(err)
		}
		if year := header.ModTime.Year(); year < 2016 || year > 2025 {
			t.Errorf("time = %v, want one in the recent past", header.ModTime)
		}
		return header.ModTime
	}
	if first, again, changed := timeOf("one"), timeOf("one"), timeOf("two"); !first.Equal(again) || first.Equal(changed) {
		t.Errorf("times = %v, %v and %v, want only the last to differ", first, again, changed)
	}
}
