package dbdump

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

const (
	pgName = `(?:[\pL_][\pL\w]*|"(?:[^"\x00]|"")+")`

	encodedStart = `SELECT pg_catalog.convert_from(pg_catalog.decode('`
	encodedEnd   = `', 'base64'), pg_catalog.pg_client_encoding()) \gexec` + "\n"
	// scriptEnd fails if the dump has left a transaction open, whose changes would be lost silently.
	scriptEnd = "DISCARD ALL;\n"

	// batchBytes limits the consecutive INSERT statements that share a round trip and a commit.
	batchBytes = 64 << 10
)

var (
	// pgCopy is matched against a statement's text. No setting changes how the server parses such a statement.
	pgCopy      = sqlPattern(`COPY\s+` + pgName + `(?:\.` + pgName + `)?(?:\s*\(` + pgName + `(?:,\s*` + pgName + `)*\))? FROM stdin\s*$`)
	pgOtherCopy = sqlPattern(`COPY\b`)
	pgExtension = sqlPattern(`CREATE EXTENSION (?:IF NOT EXISTS )?(` + pgName + `)(?:.* SCHEMA (` + pgName + `))?`)
	pgSchema    = sqlPattern(`CREATE SCHEMA (` + pgName + `)(?: AUTHORIZATION ` + pgName + `)?\s*$`)
	pgSetting   = sqlPattern(`ALTER DATABASE ` + pgName + ` SET `)
	pgSession   = sqlPattern(`SET |SELECT pg_catalog\.set_config\(`)
	pgStrings   = sqlPattern(`SET standard_conforming_strings\s*=\s*'?(on|off)`)
	pgClean     = sqlPattern(`DROP |ALTER (?:FOREIGN )?(?:TABLE|DOMAIN) .* DROP |SELECT pg_catalog\.lo_unlink\(`)
	pgCleanView = sqlPattern(`CREATE OR REPLACE VIEW `)
	pgHarmless  = regexp.MustCompile(`^\\(?:(?:un)?restrict \w+|encoding SQL_ASCII|set ON_ERROR_STOP \w+)$`)
	pgConnect   = regexp.MustCompile(`^\\c(?:onnect)? ([^\\]+)$`)

	pgSkips = []skipRule{
		{sqlPattern(`ALTER .* OWNER TO ` + pgName + `\s*$|GRANT |REVOKE |ALTER DEFAULT PRIVILEGES |(?:RE)?SET (?:SESSION AUTHORIZATION|ROLE)\b`), noteOwners},
		{sqlPattern(`(?:CREATE|ALTER|DROP) ROLE `), noteOwners},
		{sqlPattern(`(?:CREATE|ALTER|DROP|COMMENT ON) DATABASE |COMMENT ON (?:EXTENSION|POLICY|SCHEMA "?public"?) `), ""},
		{sqlPattern(`SET (?:transaction_timeout|default_tablespace|client_min_messages)\b`), ""},
		{sqlPattern(`SELECT \* FROM pg_catalog\.pg_restore_\w+_stats\(`), ""},
		{sqlPattern(`(?:CREATE|ALTER|COMMENT ON) EVENT TRIGGER `), "skipped the dump's event triggers, which need a superuser"},
		{sqlPattern(`(?:CREATE|ALTER|COMMENT ON) (?:PUBLICATION|SUBSCRIPTION) `), "skipped the dump's publications and subscriptions"},
	}
)

type postgresConverter struct {
	Summary
	*scanner
	script *script
	owner  string

	marked, complete, cluster bool   // from pg_dump's comments
	database                  string // from \connect
	started                   bool   // a statement has created something

	// By table: whether its policies apply to its owner, and whether one has been skipped.
	forced, lostPolicy map[string]bool

	encoder io.WriteCloser // of the current batch, or nil
	batched int
}

// ConvertPostgreSQL writes a script for psql, which must run it with ON_ERROR_STOP as the role owner. After an error, the script
// is incomplete.
func ConvertPostgreSQL(to io.Writer, dump io.Reader, owner string) (Summary, error) {
	c := &postgresConverter{script: newScript(to), owner: owner, forced: map[string]bool{}, lostPolicy: map[string]bool{}}
	c.scanner = newScanner(dump, false, c.readComment)
	switch err := c.forEach(c.convert); {
	case err != nil:
		return c.Summary, err
	case c.marked && !c.complete:
		return c.Summary, truncated(`it lacks the line "PostgreSQL database dump complete"`)
	case !c.marked && !c.started:
		return c.Summary, errEmpty
	case !c.marked:
		c.note(noteUnmarked)
	case c.Tables == 0: // a handwritten script may create them in other ways
		return c.Summary, errNoTables
	}
	c.endBatch()
	fmt.Fprint(c.script, scriptEnd)
	return c.Summary, c.script.flush()
}

func (c *postgresConverter) readComment(line []byte) {
	switch string(line) {
	case "-- PostgreSQL database dump":
		c.marked, c.complete = true, false
	case "-- PostgreSQL database dump complete":
		c.complete = true
	case "-- PostgreSQL database cluster dump":
		c.cluster = true
	}
}

func (c *postgresConverter) convert(s statement) error {
	switch {
	case c.cluster:
		return errors.New("the dump is from pg_dumpall; dump the module's database with pg_dump")
	case s.command:
		return c.checkCommand(s)
	case hasPrefixFold(s.code, "INSERT "):
		c.started = true
		c.HasRows = true
		return c.addToBatch(s)
	}
	c.endBatch()
	switch {
	case !s.partial && pgCopy.Match(s.text):
		return c.copyRows(s)
	case pgOtherCopy.Match(s.code):
		return fmt.Errorf("line %d of the dump has a COPY with a file or options; use COPY … FROM stdin, as pg_dump does", s.line)
	case len(c.Extensions) > maxListed || len(c.Settings) > pieceBytes:
		return errors.New("the dump has too many extensions or database settings")
	case c.omits(s):
		return c.copyStatement(io.Discard, s)
	}
	keep, err := c.convertPolicy(&s)
	if err != nil {
		return err
	}
	if !keep {
		return c.copyStatement(io.Discard, s)
	}
	c.countTable(s.code)
	c.started = c.started || !pgSession.Match(s.code)
	if match := pgStrings.FindSubmatch(s.text); match != nil {
		c.backslashes = hasPrefixFold(match[1], "off")
	}
	if match := pgSchema.FindSubmatch(s.code); match != nil { // public exists, and so does the schema of an extension
		s.text = slices.Concat([]byte("CREATE SCHEMA IF NOT EXISTS "), match[1])
	}
	if string(s.text) == "SELECT pg_catalog.set_config('search_path', '', false)" {
		s.text = []byte("SET search_path = public") // an index may call a function that names another without its schema
	}
	defer c.endBatch()
	return c.addToBatch(s)
}

// checkCommand accepts the client commands that pg_dump writes. None is needed.
func (c *postgresConverter) checkCommand(s statement) error {
	switch connect := pgConnect.FindSubmatch(s.text); {
	case pgHarmless.Match(s.text):
	case connect == nil:
		return commandError(s.line, s.text)
	case c.started && c.database != string(connect[1]):
		return errSeveralDatabases
	default:
		c.database = string(connect[1])
	}
	return nil
}

// omits reports whether a statement stays out of the script, and records it in the summary if it matters.
func (c *postgresConverter) omits(s statement) bool {
	if match := pgExtension.FindSubmatch(s.code); match != nil {
		c.Extensions = append(c.Extensions, Extension{Name: unquote(match[1]), Schema: unquote(match[2])})
		return true
	}
	if pgSetting.Match(s.code) {
		c.Settings += string(s.text) + ";\n"
		return true
	}
	// The first statements of pg_dump --clean would fail in an empty database.
	cleans := !c.started && (pgClean.Match(s.code) || (c.marked && pgCleanView.Match(s.code)))
	return cleans || c.skips(pgSkips, s.code)
}

// unquote returns a name as the server stores it.
func unquote(name []byte) string {
	const maxLength = 63
	text := strings.ToLower(string(name))
	if hasPrefix(name, `"`) {
		text = strings.ReplaceAll(string(name[1:len(name)-1]), `""`, `"`)
	}
	return strings.Clone(text[:min(len(text), maxLength)])
}

func (c *postgresConverter) addToBatch(s statement) error {
	if c.encoder == nil {
		c.script.advanceTo(s.line)
		fmt.Fprint(c.script, encodedStart)
		c.encoder = base64.NewEncoder(base64.StdEncoding, c.script)
	}
	if err := c.copyStatement(c.encoder, s); err != nil {
		return err
	}
	fmt.Fprint(c.encoder, ";\n")
	if c.batched += len(s.text); c.batched > batchBytes {
		c.endBatch()
	}
	return nil
}

func (c *postgresConverter) endBatch() {
	if c.encoder != nil {
		c.encoder.Close()
		fmt.Fprint(c.script, encodedEnd)
	}
	c.encoder, c.batched = nil, 0
}

// copyRows writes a COPY statement and its rows, up to the line at which psql ends them.
func (c *postgresConverter) copyRows(s statement) error {
	c.started = true
	if err := c.addToBatch(s); err != nil {
		return err
	}
	c.endBatch()
	if rest, _ := c.in.ReadSlice('\n'); len(bytes.TrimSpace(rest)) > 0 { // the next read repeats an error
		return fmt.Errorf("line %d of the dump has text after COPY; move it below the rows", c.line)
	}
	c.line++
	for atStart := true; ; {
		row, err := c.in.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF):
			return truncated(fmt.Sprintf("it ends within the rows that start in line %d", s.line))
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return err
		case bytes.IndexByte(row, 0) >= 0: // psql would see other lines than this loop
			return binaryError(c.line)
		}
		if _, err := c.script.Write(row); err != nil {
			return err
		}
		isLast := atStart && (string(row) == "\\.\n" || string(row) == "\\.\r\n")
		if atStart = err == nil; atStart {
			c.line++
		}
		if isLast {
			return nil
		}
		c.HasRows = true
	}
}
