package workload

import (
	"fmt"
	"testing"
)

func FuzzParsePortMapping(f *testing.F) {
	for _, seed := range []string{"80", "8080:80", ":80", "0:65535", "65536", ":"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		local, remote, err := parsePortMapping(text)
		if err != nil {
			return
		}
		if l, r, err := parsePortMapping(fmt.Sprint(local, ":", remote)); remote == 0 || l != local || r != remote || err != nil {
			t.Errorf("%q parsed as %d:%d, and that as %d:%d, %v", text, local, remote, l, r, err)
		}
	})
}
