package machines

import (
	"strings"
	"testing"
)

func TestWorkstationName(t *testing.T) {
	long := strings.Repeat("a", 99)
	for name, c := range map[string]struct{ login, host, want string }{
		"macOS":      {"ada", "Adas-MacBook.local", "ada@adas-macbook"},
		"Windows":    {`CORP\Ada Lovelace`, "PC7", "ada-lovelace@pc7"},
		"no letters": {"1000", "計算機", "admin@workstation"},
		"long names": {long, long, long[:24] + "@" + long[:32]},
	} {
		t.Run(name, func(t *testing.T) {
			if got := workstationName(c.login, c.host); got != c.want {
				t.Errorf("name = %q, want %q", got, c.want)
			}
		})
	}
}
