package machines

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseMachineDisks(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{"r1", "A r1=B x=y", "[{r1 [A B x=y]}]"},
		{"r1 r2", "r2=B r1=A", "[{r1 [A]} {r2 [B]}]"},
		{"r1 r2", "A", "write MACHINE=SERIAL"},
		{"r1 r2", "r3=A", "write MACHINE=SERIAL"},
	} {
		if got := fmt.Sprint(parseMachineDisks(strings.Fields(c[0]), strings.Fields(c[1]))); !strings.Contains(got, c[2]) {
			t.Errorf("machines %s with %s = %s, want %s", c[0], c[1], got, c[2])
		}
	}
}
