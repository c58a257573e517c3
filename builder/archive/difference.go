package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
)

// Difference describes the first difference between two tars whose entries are sorted by name. It returns ""
// if their contents are equal.
func Difference(first, second io.Reader) (string, error) {
	a, b := tar.NewReader(first), tar.NewReader(second)
	for {
		ha, errA := nextHeader(a)
		hb, errB := nextHeader(b)
		if err := errors.Join(errA, errB); err != nil {
			return "", err
		}
		switch {
		case ha == nil && hb == nil:
			return "", nil
		case hb == nil || (ha != nil && ha.Name < hb.Name):
			return fmt.Sprintf("%s is only in the first", ha.Name), nil
		case ha == nil || ha.Name > hb.Name:
			return fmt.Sprintf("%s is only in the second", hb.Name), nil
		}
		if diff := describeHeaderDifference(ha, hb); diff != "" {
			return ha.Name + ": " + diff, nil
		}
		diff, err := describeContentDifference(a, b)
		if diff != "" || err != nil {
			return ha.Name + ": " + diff, err
		}
	}
}

// nextHeader returns the next entry's header, or nil at the end of the archive.
func nextHeader(r *tar.Reader) (*tar.Header, error) {
	h, err := r.Next()
	return h, ignoreEOF(err)
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func describeHeaderDifference(a, b *tar.Header) string {
	switch {
	case a.Typeflag != b.Typeflag:
		return fmt.Sprintf("has type %q and %q", a.Typeflag, b.Typeflag)
	case a.Linkname != b.Linkname:
		return fmt.Sprintf("links to %q and %q", a.Linkname, b.Linkname)
	case a.Mode != b.Mode:
		return fmt.Sprintf("has mode %04o and %04o", a.Mode, b.Mode)
	case a.Uid != b.Uid || a.Gid != b.Gid:
		return fmt.Sprintf("has owner %d:%d and %d:%d", a.Uid, a.Gid, b.Uid, b.Gid)
	case a.Devmajor != b.Devmajor || a.Devminor != b.Devminor:
		return "has different device numbers"
	}
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a.PAXRecords)), maps.Keys(b.PAXRecords))
	slices.Sort(keys)
	for _, key := range keys {
		first, inFirst := a.PAXRecords[key]
		second, inSecond := b.PAXRecords[key]
		if key != "size" && (inFirst != inSecond || first != second) {
			return "has different values for " + key
		}
	}
	return ""
}

// excerptSize is the number of bytes shown from each side of a difference.
const excerptSize = 24

// describeContentDifference describes the first offset at which two readers differ, or returns "".
func describeContentDifference(a, b io.Reader) (string, error) {
	var x, y [64 << 10]byte
	for offset := int64(0); ; {
		n, errA := io.ReadFull(a, x[:])
		m, errB := io.ReadFull(b, y[:])
		if err := errors.Join(ignoreShortRead(errA), ignoreShortRead(errB)); err != nil {
			return "", err
		}
		if !bytes.Equal(x[:n], y[:m]) {
			i := 0
			for i < min(n, m) && x[i] == y[i] {
				i++
			}
			return fmt.Sprintf("differs at byte %d, %q and %q", offset+int64(i), x[i:min(n, i+excerptSize)], y[i:min(m, i+excerptSize)]), nil
		}
		if n < len(x) {
			return "", nil
		}
		offset += int64(n)
	}
}

func ignoreShortRead(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return ignoreEOF(err)
}
