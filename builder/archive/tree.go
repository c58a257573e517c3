package archive

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"
)

// Limits for one archive. Without them, a few small git trees that reference each other repeatedly could
// expand to more paths than fit in memory.
const (
	MaxEntries = 1 << 20  // files, links and directories
	MaxNames   = 64 << 20 // total bytes of paths and link targets
	MaxPath    = 4096     // bytes of one path
	maxName    = 255      // bytes of one path component
)

// Limits for resolving one symbolic link. maxLinks is the number of links that may be followed, as in the
// kernel. maxSteps is the number of path components that may be visited; only a malicious archive needs that
// many.
const (
	maxLinks = 40
	maxSteps = 1024
)

// Budget tracks an archive's entry count and total name length, to enforce [MaxEntries] and [MaxNames].
type Budget struct{ entries, bytes int }

// Take counts one archive entry against the budget. If that exceeds a limit, it returns a description of the
// problem. Otherwise it returns "".
func (b *Budget) Take(name, target string) string {
	b.entries++
	b.bytes += len(name) + len(target)
	switch {
	case len(name) > MaxPath || len(target) > MaxPath:
		return fmt.Sprintf("has a path of more than %d bytes", MaxPath)
	case b.entries > MaxEntries:
		return fmt.Sprintf("exceeds the limit of %d files and directories", MaxEntries)
	case b.bytes > MaxNames:
		return fmt.Sprintf("exceeds the limit of %d MiB for all file names together", MaxNames>>20)
	}
	return ""
}

// entryIndex indexes an archive's entries by name, to detect conflicts between them.
type entryIndex struct {
	kinds    map[string]Kind
	explicit map[string]bool   // names that have their own entry, as opposed to implied parent directories
	folded   map[string]string // maps each case-folded name to its original spelling, to detect names that differ only in case
	targets  map[string]string
	budget   Budget
}

func newEntryIndex() *entryIndex {
	return &entryIndex{kinds: map[string]Kind{}, explicit: map[string]bool{}, folded: map[string]string{}, targets: map[string]string{}}
}

// describeInvalidName describes why an entry name is invalid, or returns "".
func describeInvalidName(name string) string {
	switch {
	case name == "" || name == ".":
		return "is not a valid file name"
	case strings.HasPrefix(name, "/"):
		return "is an absolute path"
	case strings.ContainsRune(name, 0):
		return "contains a NUL byte"
	case !utf8.ValidString(name):
		return "is not valid UTF-8"
	case strings.Contains(name, "..") && slices.Contains(strings.Split(name, "/"), ".."):
		return `contains ".."`
	case len(name) > maxName && slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool { return len(part) > maxName }):
		return fmt.Sprintf("has a component of more than %d bytes", maxName)
	}
	return ""
}

// addEntry validates and records an archive entry. name must be a clean path. If foldCase is set, it rejects
// a name that differs from an earlier one only in case.
func (t *entryIndex) addEntry(name string, kind Kind, target string, foldCase bool) error {
	if problem := t.budget.Take(name, target); problem != "" {
		return newRefusedError(name, "%s", problem)
	}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		k, known := t.kinds[dir]
		if known && k != Directory {
			return newRefusedError(name, "is under %q, which is not a directory", dir)
		}
		if known { // the ancestors of a known directory are already recorded
			break
		}
		if err := t.addEntryName(dir, Directory, foldCase); err != nil {
			return err
		}
	}
	if existing, ok := t.kinds[name]; ok && (existing != Directory || kind != Directory || t.explicit[name]) {
		return newRefusedError(name, "appears twice")
	}
	if err := t.addEntryName(name, kind, foldCase); err != nil {
		return err
	}
	t.explicit[name] = true
	if kind == Link {
		t.targets[name] = target
	}
	return nil
}

func (t *entryIndex) addEntryName(name string, kind Kind, foldCase bool) error {
	if foldCase {
		folded := strings.ToLower(strings.ToUpper(name))
		if other, ok := t.folded[folded]; ok && other != name {
			return newRefusedError(name, "differs only in case from %q", other)
		}
		t.folded[folded] = name
	}
	t.kinds[name] = kind
	return nil
}

// checkLinks rejects symbolic links that escape the archive, directly or through other links.
func (t *entryIndex) checkLinks() error {
	for _, name := range sortedKeys(t.targets) {
		target := t.targets[name]
		switch {
		case target == "":
			return newRefusedError(name, "is a link with an empty target")
		case strings.HasPrefix(target, "/"):
			return newRefusedError(name, "is a link to the absolute path %q", target)
		case strings.ContainsRune(target, 0):
			return newRefusedError(name, "is a link whose target contains a NUL byte")
		}
		if problem := t.describeInvalidLink(name); problem != "" {
			return newRefusedError(name, "is a link to %q, which %s", target, problem)
		}
	}
	return nil
}

// describeInvalidLink returns the reason why a symbolic link is invalid, or "" if it is valid. It follows the
// link as the kernel would. The target need not exist, but must be inside the archive.
func (t *entryIndex) describeInvalidLink(name string) string {
	current := "" // the directory resolved so far
	if dir := path.Dir(name); dir != "." {
		current = dir
	}
	todo := strings.Split(t.targets[name], "/")
	for followed, steps := 1, 1; len(todo) > 0; steps++ {
		if steps > maxSteps {
			return "has too many path components"
		}
		part := todo[0]
		todo = todo[1:]
		switch part {
		case "", ".":
			continue
		case "..":
			if current == "" {
				return "leads outside the archive"
			}
			current = current[:max(strings.LastIndexByte(current, '/'), 0)]
			continue
		}
		next := part
		if current != "" {
			next = current + "/" + part
		}
		target, link := t.targets[next]
		if !link {
			current = next
			continue
		}
		if followed++; followed > maxLinks {
			return "has too many levels of symbolic links"
		}
		if strings.HasPrefix(target, "/") {
			return "leads outside the archive"
		}
		todo = append(strings.Split(target, "/"), todo...)
	}
	return ""
}

func sortedKeys(m map[string]string) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
