// Package buildrules holds the simple rules about a project's source that both the builder and package scaffold apply.
// It is separate from the builder so that the controller can use scaffold without linking the builder.
package buildrules

// The languages of bundles.
const (
	Go     = "go"
	Node   = "node"
	Rust   = "rust"
	Python = "python"
	Static = "static"
)

// NeedsBase reports whether the language's bundles need a base image with an interpreter.
func NeedsBase(language string) bool { return language == Node || language == Python }

// SQLiteDrivers lists the common packages that link SQLite. They compile without cgo, but then fail at run time.
func SQLiteDrivers() []string {
	return []string{
		"github.com/mattn/go-sqlite3", "gorm.io/driver/sqlite", "github.com/jinzhu/gorm/dialects/sqlite",
		"github.com/golang-migrate/migrate/v4/database/sqlite3",
	}
}
