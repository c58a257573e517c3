package schema

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The keys of [Grant.Wishes] that a provider must opt in to; see [AcceptsWish].
const (
	WishDatabases      = "databases"       // the short names of extra databases, separated by commas
	WishKeyspaceEvents = "keyspace-events" // a value for Redis's notify-keyspace-events
	WishCollation      = "collation"       // "icu" if a new database may sort with ICU
)

// AcceptsWish reports whether one of a provider's containers lists a wish in its variable MESH_GRANT_WISHES. Other providers
// would ignore it.
func AcceptsWish(provider []Resource, wish string) bool {
	return slices.ContainsFunc(provider, func(r Resource) bool { return slices.Contains(strings.Split(r.Env["MESH_GRANT_WISHES"], ","), wish) })
}

// ExtraDatabases returns the short names of the databases that the module needs besides its main one.
func (r Requirement) ExtraDatabases() []string {
	if r.Databases == nil {
		return nil
	}
	return *r.Databases
}

// ExtraDatabaseName returns an extra database's name on the server, such as shop__queue. No main database has two underscores in a
// row. A long main name is shortened, so that the result has at most 63 bytes.
func ExtraDatabaseName(main, extra string) string {
	if len(main) > 41 {
		main = fmt.Sprintf("%.23s_0%.8x", main, sha256.Sum256([]byte(main)))
	}
	return main + "__" + extra
}

// credentialField matches the secret fields of a ${provision.NAME.FIELD} reference, which come from the encrypted [Credential].
var credentialField = regexp.MustCompile(`^(user|password|([a-z0-9_]+\.)?(database|url|bare-url|jdbc-url))$`)

// ExtraDatabase returns "queue" for ${provision.postgresql.queue.url}, and "" for a reference to no extra database.
func (r Reference) ExtraDatabase() string {
	if extra, _, found := strings.Cut(r.Field, "."); found && r.Kind == RefProvision {
		return extra
	}
	return ""
}

const maxExtraDatabases = 8

func isSQLProvision(name string) bool { return name == "postgresql" || name == "mysql" }

func (mc moduleChecker) checkDatabaseOptions(index int, r Requirement) {
	at := mc.at.child("requires", index, "databases")
	switch extras := r.ExtraDatabases(); {
	case r.Databases != nil && !isSQLProvision(r.Name):
		mc.addError(at, "only the provisions postgresql and mysql have extra databases; remove this field")
	case len(extras) > maxExtraDatabases:
		mc.addError(at, "a module can have at most %d extra databases, got %d", maxExtraDatabases, len(extras))
	}
	at = mc.at.child("requires", index, "keyspace-events")
	switch {
	case r.KeyspaceEvents == "":
	case r.Name != "redis":
		mc.addError(at, "only the provision redis has keyspace events; remove this field")
	case !strings.ContainsAny(r.KeyspaceEvents, "KE") || strings.Trim(r.KeyspaceEvents, "KE") == "":
		mc.addError(at, `Redis would send nothing; combine K or E with a class of events, as in "Egx"`)
	}
}

func (mc moduleChecker) checkDatabaseReference(r Reference) error {
	extra := r.ExtraDatabase()
	declares := func(required Requirement) bool {
		return required.Name == r.Name && slices.Contains(required.ExtraDatabases(), extra)
	}
	switch {
	case extra != "" && !slices.ContainsFunc(mc.requires, declares):
		return fmt.Errorf(`%s: add %s to "databases" in the requirement %s`, truncate(r.String()), quote(extra), quote(r.Name))
	case r.Field == "jdbc-url" && !isSQLProvision(r.Name):
		return fmt.Errorf("%s: only the provisions postgresql and mysql have a JDBC URL", truncate(r.String()))
	}
	return nil
}
