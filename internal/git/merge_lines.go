package git

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/utils/diff"
	"github.com/sergi/go-diff/diffmatchpatch"
)

// diffTimeout limits the search for the smallest difference. A larger one is still correct, but may conflict.
const diffTimeout = 2 * time.Second

// hunk replaces whole lines, between two byte offsets of the base.
type hunk struct {
	start, end int
	text       string
}

// mergeLines applies the changes of both sides to base. As in git, different changes of the same or adjacent lines conflict.
func mergeLines(base, ours, theirs string) (_ string, ok bool) {
	hunks := append(diffLines(base, ours), diffLines(base, theirs)...)
	slices.SortFunc(hunks, func(a, b hunk) int { return cmp.Compare(a.start, b.start) })
	var merged strings.Builder
	end := 0
	for i, h := range slices.Compact(hunks) {
		if i > 0 && h.start <= end {
			return "", false
		}
		merged.WriteString(base[end:h.start])
		merged.WriteString(h.text)
		end = h.end
	}
	return merged.String() + base[end:], true
}

func diffLines(base, changed string) (hunks []hunk) {
	offset := 0
	for _, d := range diff.DoWithTimeout(base, changed, diffTimeout) {
		if d.Type == diffmatchpatch.DiffEqual {
			offset += len(d.Text)
			continue
		}
		if len(hunks) == 0 || hunks[len(hunks)-1].end < offset {
			hunks = append(hunks, hunk{start: offset, end: offset})
		}
		last := &hunks[len(hunks)-1]
		if d.Type == diffmatchpatch.DiffInsert {
			last.text += d.Text
		} else {
			offset += len(d.Text)
			last.end = offset
		}
	}
	return hunks
}
