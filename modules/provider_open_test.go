package modules_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/data/dbdump"
)

func TestLongMySQLOpensNoDamagedDumpAndLeavesNothing(t *testing.T) {
	p := startProvider(t, "mysql")
	for name, test := range map[string]struct{ dump, want string }{
		"incomplete": {"CREATE TABLE orders (id int);\n", "the dump is incomplete"},
		"invalid":    {"CREATE TABEL orders;\n" + dbdump.MySQLTrailer, "error in your SQL syntax"},
	} {
		t.Run(name, func(t *testing.T) {
			stdin, keptOpen, err := os.Pipe()
			p.check(err)
			defer stdin.Close()
			defer keptOpen.Close()
			fmt.Fprintf(keptOpen, "%x\r\n%s\r\n0\r\n", len(test.dump), test.dump)
			open := p.command("open", "shop", "rpast")
			open.Stdin = stdin
			out, err := open.CombinedOutput()
			if err == nil || !strings.Contains(string(out), test.want) {
				t.Errorf("open = %q, %v; want a failure with %q", out, err, test.want)
			}
			if left, _ := filepath.Glob(p.data + "/.rpast*"); len(left) > 0 {
				t.Errorf("leftovers = %q, want none", left)
			}
		})
	}
}
