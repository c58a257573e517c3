package mysql

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
)

// maxPacketOption is MariaDB's maximum. A dump has each row in one statement, with binary values at twice their size. Buffers grow
// only as needed.
const maxPacketOption = "--max-allowed-packet=1G"

// client runs MariaDB's client programs against the server in a data directory.
type client struct{ data string }

func (c client) serverDirectory() string { return filepath.Join(c.data, "server") }
func (c client) socket() string          { return filepath.Join(c.serverDirectory(), "mariadb.sock") }

func (c client) run(ctx context.Context, stdin io.Reader, stdout io.Writer, program string, args ...string) error {
	options := []string{"--no-defaults", "--socket=" + c.socket(), "--user=root", "--default-character-set=utf8mb4", maxPacketOption}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, append(options, args...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %.500s", program, err, strings.TrimSpace(stderr.String()))
	}
	return nil
}

// scriptOptions disable the client's own commands, and keep a failed statement, which may have a password, out of errors.
var scriptOptions = []string{"--batch", "--binary-mode", "--comments", "--local-infile=0", "--skip-print-query-on-error"}

// query runs statements as the administrator, and returns the lines of their output.
func (c client) query(ctx context.Context, statements ...string) ([]string, error) {
	var out bytes.Buffer
	script := strings.NewReader(strings.Join(statements, ";\n") + ";\n")
	err := c.run(ctx, script, &out, "mariadb", append([]string{"--skip-column-names", "--raw"}, scriptOptions...)...)
	return strings.FieldsFunc(out.String(), func(r rune) bool { return r == '\n' }), err
}

func (c client) exec(ctx context.Context, statements ...string) error {
	_, err := c.query(ctx, statements...)
	return err
}

// names returns a column of names. They are sent in hexadecimal, because an application's names can contain anything.
func (c client) names(ctx context.Context, column, from string) ([]string, error) {
	names, err := c.query(ctx, "SELECT HEX("+column+") FROM "+from)
	for i := 0; i < len(names) && err == nil; i++ {
		var name []byte
		name, err = hex.DecodeString(names[i])
		names[i] = string(name)
	}
	return names, err
}

// disconnect closes the connections that match a condition on information_schema.PROCESSLIST.
func (c client) disconnect(ctx context.Context, condition string) error {
	const unknownThread = "1094" // the connection has ended meanwhile
	return c.exec(ctx, `DELIMITER //
BEGIN NOT ATOMIC
  DECLARE CONTINUE HANDLER FOR `+unknownThread+` BEGIN END;
  FOR p IN (SELECT ID FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() AND `+condition+`) DO KILL CONNECTION p.ID; END FOR;
END //
DELIMITER ;
DO 0`)
}

func quoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func quoteLiteral(text string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, "'", "''").Replace(text) + "'"
}

// equals compares a column of information_schema with a name. Its collation would ignore case and accents.
func equals(column, name string) string {
	return fmt.Sprintf("%s = %s AND BINARY %[1]s = %[2]s", column, quoteLiteral(name))
}

// privilegePattern returns a database's name as GRANT needs it, which treats an underscore as a wildcard.
func privilegePattern(database string) string { return strings.ReplaceAll(database, "_", `\_`) }

func grantAll(database, account string) string {
	return "GRANT ALL ON " + quoteName(privilegePattern(database)) + ".* TO " + account
}

func loginAccount(user string) string { return quoteLiteral(user) + "@'%'" }

// loaderUser has no password, and can connect only through the socket. No grant has a colon in its user.
func loaderUser(database string) string { return "mesh:" + database }

func loaderAccount(database string) string { return quoteLiteral(loaderUser(database)) + "@localhost" }
