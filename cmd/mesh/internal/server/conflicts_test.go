package server

import (
	"fmt"
	"strings"
	"testing"
)

func TestInstallerConflicts(t *testing.T) {
	for name, c := range map[string]struct{ socket, disk, memory, want string }{
		"loopback":           {socket: "127.0.0.1:5432"},
		"only IPv6":          {socket: "[::]:5432"},
		"another address":    {socket: "10.0.0.6:5432"},
		"all IPv4 addresses": {socket: "0.0.0.0:5432", want: "postgres listens on 0.0.0.0:5432, and Mesh needs 10.0.0.5:5432"},
		"both IP versions":   {socket: "*:5000", want: "needs 10.0.0.5:5000"},
		"a mapped address":   {socket: "[::ffff:10.0.0.5]:5671", want: "needs 10.0.0.5:5671"},
		"a named interface":  {socket: "127.0.0.1%lo:15671", want: "needs 127.0.0.1:15671"},
		"a full disk":        {disk: "0", want: "0 MiB of disk space"},
		"little memory":      {memory: "409600", want: "400 MiB of memory"},
		"enough of the two":  {disk: "20000000", memory: "2000000"},
	} {
		t.Run(name, func(t *testing.T) {
			machine := State{
				Listeners: parseListeners("LISTEN 0  244  " + c.socket + `  *:*  users:(("postgres",pid=7,fd=6));`),
				FreeDisk:  parseKiB(c.disk), FreeMemory: parseKiB(c.memory),
			}
			if got := machine.InstallerConflicts("10.0.0.5"); !strings.Contains(fmt.Sprint(got), c.want) || (got == nil) != (c.want == "") {
				t.Errorf("conflicts = %q, want %q", got, c.want)
			}
		})
	}
}

func FuzzParseListeners(f *testing.F) {
	f.Add(`LISTEN 0 511 [fe80::1]%eth0:80 [::]:* users:(("nginx",pid=2,fd=6),("nginx",pid=1,fd=6));LISTEN 0 1 *:99999 *:*`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, l := range parseListeners(text) {
			if !l.Address.IsValid() || l.Program == "" || strings.ContainsAny(l.Program, "\n\x1b") {
				t.Errorf("listener = %q, want an address and a printable name", l)
			}
		}
	})
}
