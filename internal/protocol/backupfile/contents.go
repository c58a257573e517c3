package backupfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// ErrIncomplete means that a backup is intact, but lacks something that a restore needs.
var ErrIncomplete = errors.New("backup is incomplete")

// PortsFile is among the files of each installation that mesh-genesis has created.
const PortsFile = "genesis/ports.json"

// What the backups of every release contain. A restore would generate a missing key, which no node trusts.
var (
	requiredKeys = []string{
		"ca.pem", "ca-key.pem", "signing-declaration.pem", "signing-registry.pem", "signing-builder.pem",
		"operator-token", "controller-role", "catalogue-role", "superuser", "broker-admin", "controller-account", "node-account",
	}
	requiredIdentity = []string{"identity.key", "sealing.key"}
	requiredModules  = []string{"controller", "catalogue"}
)

// Contents describes the entries of a backup, as they were written or read.
type Contents struct {
	Summary      Summary
	installation struct{ Files, Identity map[string][]byte }
	database     struct{ Tables []json.RawMessage }
	hasRows      bool
	pieces       map[int]piece // by number
	withContent  map[int]bool  // the numbers of the pieces that have their content
}

// piece is the metadata of a registry object.
type piece struct {
	Digest string
	From   string // set if an earlier piece has the content
}

// isDescriptive reports whether [Contents.add] needs the text of an entry.
func isDescriptive(name string) bool {
	return name == SummaryName || name == InstallationName || name == TablesName || strings.HasPrefix(name, PieceName)
}

// add records an entry. text is nil unless the entry is descriptive.
func (c *Contents) add(name string, text []byte) error {
	if c.pieces == nil {
		c.pieces = map[int]piece{}
		c.withContent = map[int]bool{}
	}
	number, _ := strconv.Atoi(name[strings.LastIndex(name, "/")+1:]) // only registry entries have one
	switch {
	case strings.HasPrefix(name, RowsName):
		c.hasRows = true
	case strings.HasPrefix(name, ContentName):
		c.withContent[number] = true
	case text == nil:
	case name == SummaryName:
		return json.Unmarshal(text, &c.Summary)
	case name == InstallationName:
		return json.Unmarshal(text, &c.installation)
	case name == TablesName:
		return json.Unmarshal(text, &c.database)
	case strings.HasPrefix(name, PieceName):
		var p piece
		if err := json.Unmarshal(text, &p); err != nil {
			return err
		}
		c.pieces[number] = p
	}
	return nil
}

// Check returns an error that wraps [ErrIncomplete] and names all that mesh-genesis restore would miss.
func (c *Contents) Check() error {
	return lacking(slices.Concat(missingKeys(c.installation.Files, c.installation.Identity), c.missingTables(), c.missingModules()))
}

// CheckKeys is the part of [Contents.Check] that concerns the installation's files and its node's identity.
func CheckKeys(files, identity map[string][]byte) error { return lacking(missingKeys(files, identity)) }

func lacking(missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: it lacks %s", ErrIncomplete, strings.Join(missing, "; "))
}

// OmittedModules returns the control-plane modules that a restore must first build, as for some backups of earlier releases.
func (c *Contents) OmittedModules() []string {
	return slices.DeleteFunc(slices.Clone(requiredModules), func(name string) bool { return !hasModule(c.Summary.Rebuilt, name) })
}

func missingKeys(files, identity map[string][]byte) []string {
	var names []string
	for _, name := range requiredKeys {
		if len(files["genesis/keys/"+name]) == 0 {
			names = append(names, name)
		}
	}
	for _, name := range requiredIdentity {
		if len(identity[name]) == 0 {
			names = append(names, name)
		}
	}
	var missing []string
	if len(names) > 0 {
		missing = append(missing, "the keys "+strings.Join(names, ", "))
	}
	if len(files[PortsFile]) == 0 {
		missing = append(missing, "the ports")
	}
	return missing
}

func (c *Contents) missingTables() []string {
	if len(c.Summary.Migrations) == 0 || len(c.database.Tables) == 0 || !c.hasRows {
		return []string{"the database's tables"}
	}
	return nil
}

func (c *Contents) missingModules() (missing []string) {
	digests := map[string]bool{}
	for number := 1; number <= len(c.pieces); number++ {
		p, found := c.pieces[number]
		if !found || (p.From == "" && !c.withContent[number]) {
			missing = append(missing, "registry object "+strconv.Itoa(number))
		}
		digests[p.Digest] = true
	}
	for _, m := range c.Summary.Held {
		if !digests[m.Digest] {
			missing = append(missing, "the images of "+m.Module)
		}
	}
	listed := slices.Concat(c.Summary.Held, c.Summary.Included, c.Summary.Rebuilt)
	for _, name := range requiredModules {
		if !hasModule(listed, name) {
			missing = append(missing, "the module "+name)
		}
	}
	return missing
}

func hasModule(modules []Module, name string) bool {
	return slices.ContainsFunc(modules, func(m Module) bool { return m.Module == name })
}
