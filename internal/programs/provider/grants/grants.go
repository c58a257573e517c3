// Package grants is a provider's side of its grants directory: it reads the grants and drop requests that the host writes
// there, and writes the receipts. It does not import package schema, which would triple the size of each provider.
// docs/guides/write-a-provider.md defines a grant.
//
// # Shared grants
//
// A shared grant's "owner" is the module that the database belongs to, which differs from "consumer" after --share. Its
// "create" applies if the database is missing: "always" creates it, "never" refuses, and "first" creates it unless the
// owner has another.
//
// When the login works, the provider writes a file of the same name to the subdirectory receipts, with {"digest":
// "sha256:HEX"} of the grant file's bytes. To refuse, it adds "error" with a message for the operator. A receipt has at
// most 4 KiB, and the push fails if there is none within a minute. The provider deletes it when its grant disappears.
//
// The command "mesh database drop" writes DATABASE.drop, with "owner", "database" and "expires" (Unix time). The
// provider ignores the file if it has expired, and refuses if a grant names the database. Otherwise it deletes the data
// and writes a receipt.
//
// # Extra databases
//
// The wish "databases" asks for extra databases, named by [ExtraName]. They belong to the main database: each of its logins can use
// them, also after the wish is gone, and they are dropped with it. Only the server records which exist.
package grants

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Grant describes the login and database to create for one consuming module. It is the JSON content of a grant file, in
// format version 1.
type Grant struct {
	Schema    int               `json:"schema"`
	Consumer  string            `json:"consumer"`
	Node      string            `json:"node"`
	Provision string            `json:"provision"`
	User      string            `json:"user"`
	Password  string            `json:"password"`
	Database  string            `json:"database"`
	Wishes    map[string]string `json:"wishes"`
	Owner     string            `json:"owner"`  // the module that a shared database belongs to
	Create    string            `json:"create"` // "first", "always" or "never"; see [Grant.CheckMayCreate]

	File File `json:"-"`
}

// Shared reports whether the grant is for a database that all replicas of a module use.
func (g Grant) Shared() bool { return g.Owner != "" }

// CheckMayCreate refuses a shared grant whose database is missing, if creating it would give a module an empty database in place
// of its data. others are the owner's databases on this server. useFlags is added to the suggested commands.
func (g Grant) CheckMayCreate(others []string, useFlags string) error {
	others = slices.DeleteFunc(slices.Clone(others), IsExtra) // none of these can be chosen instead
	startEmpty := fmt.Sprintf("or start without the data: mesh database use %s %s%s --empty", g.Owner, g.Database, useFlags)
	lost := Refuse("database %s has disappeared from this server; restore the server's data, %s", g.Database, startEmpty)
	switch {
	case g.File.hasReceipt("") || g.File.hasReceipt(lost.Error()): // a grant creates its database only once
		return lost
	case g.hasLostExtra():
		return lost
	case g.Create == "always":
	case len(others) > 0:
		return Refuse("database %s does not exist, but %s has data in %s; choose one with mesh database use %[2]s NAME%[4]s, %[5]s",
			g.Database, g.Owner, strings.Join(others, ", "), useFlags, startEmpty)
	case g.Create != "first":
		return Refuse("database %s does not exist on this server; restore it with mesh backup restore %s --only database, %s",
			g.Database, g.Owner, startEmpty)
	}
	return nil
}

// Identifier matches valid user and database names. PostgreSQL truncates names longer than 63 bytes, so
// longer ones could collide.
var Identifier = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_.-]{0,62}$`)

// Read reads all grants in a directory. Invalid files are reported in err and listed in unreadable, so
// that the caller does not treat their grants as revoked.
func Read(directory string) (grants []Grant, unreadable []string, err error) {
	files, err := os.ReadDir(directory)
	if err != nil {
		return nil, nil, err
	}
	var problems []error
	byUser := map[string]string{}
	for _, file := range files {
		name := file.Name()
		if file.IsDir() || strings.HasPrefix(name, ".") || filepath.Ext(name) != ".json" {
			continue
		}
		g, err := readGrant(filepath.Join(directory, name))
		if err == nil && byUser[g.User] != "" {
			err = fmt.Errorf("user %s is already used by grant file %s", g.User, byUser[g.User])
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("read grant file %s: %w", name, err))
			unreadable = append(unreadable, name)
			continue
		}
		byUser[g.User] = name
		grants = append(grants, g)
	}
	return grants, unreadable, errors.Join(problems...)
}

func readGrant(path string) (Grant, error) {
	var g Grant
	text, err := os.ReadFile(path)
	if err != nil {
		return g, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&g); err != nil {
		return g, errors.New("invalid grant file: expected JSON in format version 1") // omit the decoder's error, which could quote a password
	}
	if _, err := decoder.Token(); err != io.EOF {
		return g, errors.New("unexpected data after the grant's JSON object")
	}
	g.File = newFile(path, text)
	g.File.extras = g.Wishes["databases"]
	if g.Database == "" {
		g.Database = g.User
	}
	switch {
	case g.Schema != 1:
		return g, fmt.Errorf("unsupported schema %d in grant file, expected 1", g.Schema)
	case g.Consumer == "" || g.Node == "" || g.Password == "":
		return g, errors.New("consumer, node and password are required in a grant file")
	case strings.ContainsFunc(g.Password, func(r rune) bool { return r < ' ' || r > '~' }):
		return g, errors.New("the grant's password must be printable ASCII")
	case !Identifier.MatchString(g.User) || !Identifier.MatchString(g.Database):
		return g, fmt.Errorf("user %q and database %q must be valid identifiers of at most 63 characters", g.User, g.Database)
	case slices.ContainsFunc(g.extras(), func(extra string) bool { return !ShortName.MatchString(extra) }):
		return g, fmt.Errorf("the names of the extra databases %.200q must match %s", g.Wishes["databases"], ShortName)
	case !strings.HasPrefix(filepath.Base(path), g.Consumer+"."+g.Node+"."):
		return g, fmt.Errorf("file name does not match the grant's consumer %s and node %s: expected CONSUMER.NODE[.SERIAL].json", g.Consumer, g.Node)
	}
	return g, nil
}
