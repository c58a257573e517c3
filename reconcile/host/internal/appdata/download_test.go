package appdata

import (
	"encoding/json"
	"fmt"
	"io"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestOpenPastDatabaseLoadsADumpLongerThanItsHead(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		database string
		comment  int // bytes in the table of contents
	}{
		"the head has the table of contents": {"short_contents", 1},
		"the table of contents is longer":    {"long_contents", dumpHeadSize},
	} {
		t.Run(name, func(t *testing.T) {
			n := newImportNode(t, test.database)
			defer n.drop()
			n.sql(test.database, fmt.Sprintf(`CREATE EXTENSION pgcrypto; SET ROLE %s;
				CREATE TABLE orders AS SELECT repeat('x', %d) AS item;
				SELECT format('COMMENT ON TABLE orders IS %%L', repeat('x', %d)) \gexec
				ALTER DATABASE %[1]s SET timezone = 'Asia/Tokyo'`, test.database, dumpHeadSize, test.comment))
			grant := n.savePastPoint()
			grant.Database = &command.DatabaseGrant{Operation: command.DatabaseConnect, Part: n.in.Parts[0]}
			n.runner.Machine = scratchServer{n.node, new(false)}

			stdin, keepOpen := io.Pipe()
			output, stdout := io.Pipe()
			ended := make(chan error, 1)
			go func() {
				stdio := stream.Stdio{Stdin: stdin, Stdout: stdout, Stderr: io.Discard}
				err := n.runner.OpenPastDatabase(t.Context(), grant, stdio, func(uint16) {})
				stdout.CloseWithError(err)
				ended <- err
			}()
			var login api.DatabaseLogin
			n.must(json.NewDecoder(output).Decode(&login))
			got := n.sql(login.Database,
				`SELECT length(item), length(obj_description(tableoid)), length(gen_random_bytes(4)), current_setting('timezone') FROM orders`)
			want := fmt.Sprintf("%d|%d|4|Asia/Tokyo", dumpHeadSize, test.comment)
			if got != want {
				t.Errorf("row, comment, extension and setting = %q, want %q", got, want)
			}
			keepOpen.Close()
			n.must(<-ended)
			n.assertNoScratch()
		})
	}
}
