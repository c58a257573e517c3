package grants

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// ShortName matches the name that an extra database has in module.json.
var ShortName = regexp.MustCompile(`^[a-z][a-z0-9_]{0,19}$`)

// ExtraName repeats schema.ExtraDatabaseName.
func ExtraName(main, extra string) string {
	if len(main) > 41 {
		main = fmt.Sprintf("%.23s_0%.8x", main, sha256.Sum256([]byte(main)))
	}
	return main + "__" + extra
}

// ExtrasOf returns the sorted short names of those databases that are extra databases of main.
func ExtrasOf(main string, databases ...string) (extras []string) {
	for _, name := range databases {
		if extra, found := strings.CutPrefix(name, ExtraName(main, "")); found && ShortName.MatchString(extra) {
			extras = append(extras, extra)
		}
	}
	slices.Sort(extras)
	return extras
}

// IsExtra reports whether a name has the form of an extra database's.
func IsExtra(database string) bool { return strings.Contains(database, "__") }

func (g Grant) extras() []string {
	return strings.FieldsFunc(g.Wishes["databases"], func(r rune) bool { return r == ',' })
}

// ExtraDatabases returns the full names of the extra databases that the grant asks for.
func (g Grant) ExtraDatabases() (names []string) {
	for _, extra := range g.extras() {
		names = append(names, ExtraName(g.Database, extra))
	}
	return names
}

// CheckMayCreateExtra refuses to create a missing extra database that this grant has already had. Unless an operator has asked
// for an empty one, the same goes for the other grants, such as the one that a rotation replaces.
func (g Grant) CheckMayCreateExtra(name string) error {
	witnesses := []Grant{g}
	if g.Create != "always" {
		all, _, _ := Read(filepath.Dir(g.File.path)) // the caller's own reading reports errors
		witnesses = append(witnesses, all...)
	}
	hasHadIt := func(w Grant) bool {
		return slices.Contains(w.ExtraDatabases(), name) && (w.File.hasReceipt("") || w.hasLostExtra())
	}
	if slices.ContainsFunc(witnesses, hasHadIt) {
		return g.lostExtraError(name)
	}
	return nil
}

func (g Grant) hasLostExtra() bool {
	return slices.ContainsFunc(g.ExtraDatabases(), func(name string) bool { return g.File.hasReceipt(g.lostExtraError(name).Error()) })
}

func (g Grant) lostExtraError(name string) error {
	return Refuse("database %s has disappeared from this server; run mesh backup restore %s, "+
		"or start without its data: mesh database use %[2]s --provision %s --empty", name, g.Owner, g.Provision)
}
