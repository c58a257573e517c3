package dbdump

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"
)

// MySQLTrailer is the last line of every dump that mesh-mysql accepts.
const MySQLTrailer = "-- End of Mesh's dump\n"

const (
	myName    = "(?:`(?:[^`]|``)*`|[\\w$]+)"
	myAccount = "(?:`[^`]*`|'[^']*'|\"[^\"]*\"|[\\w.%-]+)"
)

var (
	myVersionMark    = regexp.MustCompile(`/\*M?!\d*|\*/`)
	myInvisible      = regexp.MustCompile(`/\*!80023 INVISIBLE`)
	myDefiner        = regexp.MustCompile(`(?i)\bDEFINER\s*=\s*` + myAccount + `@` + myAccount)
	myNewCollation   = regexp.MustCompile(`\butf8mb4_(?:[a-z_]{2,10}_)?0900_(ai_ci|as_ci|as_cs|bin)(?:_ks)?\b`)
	myCollate        = regexp.MustCompile(`(?i)\bCOLLATE[\s=]+(\w+)`)
	myTableCollation = sqlPattern(`CREATE TABLE .*\bCOLLATE=(\w+)`)
	myCreateDatabase = sqlPattern(`CREATE (?:DATABASE|SCHEMA) `)
	myAlterDatabase  = sqlPattern(`ALTER DATABASE `)
	myUse            = sqlPattern(`USE (` + myName + `)\s*$`)
	myCommand        = sqlPattern(`(?:system|source|tee|pager|connect)\s`)
	mySession        = sqlPattern(`SET `)
	// A dump without comments still saves a setting at its start, and restores it at its end.
	mySave    = sqlPattern(`SET @OLD_CHARACTER_SET_CLIENT\s*=`)
	myRestore = sqlPattern(`SET CHARACTER_SET_CLIENT\s*=\s*@OLD_CHARACTER_SET_CLIENT`)

	mySkips = []skipRule{
		{sqlPattern(`GRANT |REVOKE |(?:CREATE|ALTER|DROP) (?:USER|ROLE) |FLUSH PRIVILEGES`), noteOwners},
		{sqlPattern(`SET (?:@@GLOBAL\.|GLOBAL )GTID_|CHANGE (?:MASTER|REPLICATION) `), "skipped the dump's replication position"},
		{sqlPattern(`SET (?:@@SESSION\.)?SQL_LOG_BIN\b|DROP (?:DATABASE|SCHEMA) `), ""},
	}
)

type mysqlConverter struct {
	Summary
	*scanner
	script *script

	marked                     bool // the dump has announced an end
	awaitsComment, awaitsReset bool
	database                   string
	started, collated          bool
}

// ConvertMySQL writes a dump for mesh-mysql. After an error, it is incomplete.
func ConvertMySQL(to io.Writer, dump io.Reader) (Summary, error) {
	c := &mysqlConverter{script: newScript(to)}
	c.scanner = newScanner(dump, true, c.readComment)
	switch err := c.forEach(c.convert); {
	case err != nil:
		return c.Summary, err
	case c.awaitsComment || c.awaitsReset:
		return c.Summary, truncated("it lacks the last lines that mysqldump writes")
	case !c.marked && !c.started:
		return c.Summary, errEmpty
	case !c.marked:
		c.note(noteUnmarked)
	case c.Tables == 0: // a handwritten script may create them in other ways
		return c.Summary, errNoTables
	}
	fmt.Fprint(c.script, "\nCOMMIT"+c.delimiter+"\n"+MySQLTrailer)
	return c.Summary, c.script.flush()
}

func (c *mysqlConverter) readComment(line []byte) {
	switch {
	case hasPrefix(line, "-- MySQL dump"), hasPrefix(line, "-- MariaDB dump"):
		c.marked, c.awaitsComment = true, true
	case hasPrefix(line, "-- Dump completed"):
		c.awaitsComment = false
	}
}

func (c *mysqlConverter) convert(s statement) error {
	c.script.advanceTo(s.line)
	if s.command {
		return c.setDelimiter(s)
	}
	if hasPrefixFold(s.code, "INSERT ") || hasPrefixFold(s.code, "REPLACE ") {
		c.HasRows = true
		return c.write(s)
	}
	for _, at := range myInvisible.FindAllIndex(s.code, -1) {
		copy(s.text[at[0]:], "/*!50000") // MariaDB has the feature, but ignores comments for MySQL 8
	}
	for _, mark := range myVersionMark.FindAll(s.code, -1) {
		blank(mark)
	}
	switch use := myUse.FindSubmatch(s.code); {
	case myCommand.Match(s.code):
		return commandError(s.line, bytes.TrimSpace(s.code))
	case use != nil:
		name := strings.Trim(string(use[1]), "`")
		if c.database != "" && c.database != name {
			return errSeveralDatabases
		}
		c.database = name
		return c.copyStatement(io.Discard, s)
	case myCreateDatabase.Match(s.code), myAlterDatabase.Match(s.code):
		c.setCollation(myCollate.FindSubmatch(s.code))
		return c.copyStatement(io.Discard, s)
	case c.skips(mySkips, s.code):
		return c.copyStatement(io.Discard, s)
	case mySave.Match(s.code):
		c.marked, c.awaitsReset = true, true
	case myRestore.Match(s.code):
		c.awaitsReset = false
	case !c.collated: // otherwise the application's later tables could not be joined with these
		c.setCollation(myTableCollation.FindSubmatch(s.code))
	}
	c.countTable(s.code)
	c.started = c.started || !mySession.Match(s.code)
	s.text = c.rewrite(s)
	return c.write(s)
}

func (c *mysqlConverter) write(s statement) error {
	if err := c.copyStatement(c.script, s); err != nil {
		return err
	}
	_, err := fmt.Fprint(c.script, c.delimiter)
	return err
}

func (c *mysqlConverter) setDelimiter(s statement) error {
	words := strings.Fields(string(s.text))
	if len(words) != 2 || bytes.ContainsAny(s.text, "\\'\"`") {
		return commandError(s.line, s.text)
	}
	c.delimiter = words[1]
	_, err := fmt.Fprintln(c.script, "DELIMITER", c.delimiter)
	return err
}

// setCollation makes the group of a match, if there is one, the database's default.
func (c *mysqlConverter) setCollation(match [][]byte) {
	if match != nil {
		c.collated = true
		fmt.Fprintf(c.script, "ALTER DATABASE COLLATE %s%s ", myNewCollation.ReplaceAllFunc(match[1], c.mapCollation), c.delimiter)
	}
}

// rewrite removes definers and maps collations, except within strings.
func (c *mysqlConverter) rewrite(s statement) (text []byte) {
	for _, at := range myDefiner.FindAllIndex(s.text, -1) {
		if s.code[at[0]] != ' ' {
			blank(s.text[at[0]:at[1]])
			blank(s.code[at[0]:at[1]])
			c.note("removed the dump's definers: views, triggers and routines run with the module's permissions")
		}
	}
	copied := 0
	for _, at := range myNewCollation.FindAllIndex(s.code, -1) {
		text = append(append(text, s.text[copied:at[0]]...), c.mapCollation(s.code[at[0]:at[1]])...)
		copied = at[1]
	}
	return append(text, s.text[copied:]...)
}

// mapCollation returns MariaDB's collation that treats accents, case and trailing spaces as one of MySQL 8 does.
func (c *mysqlConverter) mapCollation(name []byte) []byte {
	mapped := "utf8mb4_nopad_bin"
	if sensitivity := string(myNewCollation.FindSubmatch(name)[1]); sensitivity != "bin" {
		mapped = "utf8mb4_uca1400_nopad_" + sensitivity
	}
	c.note(fmt.Sprintf("replaced the collation %s with MariaDB's %s", name, mapped))
	return []byte(mapped)
}
