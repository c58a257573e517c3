// Package mountdata identifies the files under a writable mount that are an application's data rather than its source. The
// command line uses it to describe a snapshot, and the host to protect the node's copy.
package mountdata

import (
	"path"
	"slices"
	"strings"
)

// ListFile is the file in which a snapshot lists a synced directory's data, as a JSON array of the paths of files and
// directories. It travels in the archive, so builders and manifests need not know of it. The host does not copy it.
const ListFile = ".mesh-data.json"

// HeaderBytes is how much of a file [IsDatabaseFile] needs.
const HeaderBytes = 512

// Other formats use .db too, such as DNS zones, so these count only for a binary or empty file.
var databaseExtensions = []string{".db", ".db3", ".sqlite", ".sqlite3", ".duckdb", ".bolt", ".mdb", ".fdb"}

// IsDatabaseFile reports whether a file with this name and these first bytes is a database.
func IsDatabaseFile(name string, header []byte) bool {
	extension := strings.ToLower(path.Ext(name))
	isText := len(header) > 0 && !slices.Contains(header, 0)
	isRedis := extension == ".rdb" || extension == ".aof"
	return isRedis || IsSQLite(header) || (!isText && slices.Contains(databaseExtensions, extension))
}

// JournalSuffixes end the names of the files that belong to a database file. Beside another copy of it, they corrupt that copy.
var JournalSuffixes = []string{"-wal", "-shm", "-journal", ".wal"}

// WithoutJournalSuffix returns the name of the database that a file would be the journal of, or else name.
func WithoutJournalSuffix(name string) string {
	for _, suffix := range JournalSuffixes {
		if database, found := strings.CutSuffix(name, suffix); found && path.Base(name) != suffix {
			return database
		}
	}
	return name
}

// ServerFiles mark the data directory of PostgreSQL, MySQL, MariaDB, MongoDB or Redis. All of its files form one database.
var ServerFiles = []string{"PG_VERSION", "ibdata1", "aria_log_control", "WiredTiger", "appendonly.aof.manifest"}

// Outermost returns the shortest path that matches, among name and the directories that contain it, including ".".
func Outermost(name string, matches func(string) bool) (outermost string, found bool) {
	for ; ; name = path.Dir(name) {
		if matches(name) {
			outermost, found = name, true
		}
		if name == path.Dir(name) {
			return outermost, found
		}
	}
}
