package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestSetupRefusesBadFlagsBeforeConnecting(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // without ssh
	for flags, want := range map[string]string{
		"--domain https://example.test":               "--domain",
		"--name ../other":                             "cannot name a context",
		"--join=":                                     "needs the new node's name",
		"--join n2 --upgrade":                         "--join cannot be combined with --upgrade",
		"--upgrade --domain example.test":             "--upgrade cannot be combined with --domain",
		"--release testdata":                          "make packages",
		"--s3-region eu":                              "require --backup",
		"--recover=":                                  "needs the backup target",
		"--recover /mnt/backups":                      "needs --key-file",
		"--recover backups --key-file k":              "absolute directory",
		"--recover /mnt/backups --backup /mnt/b":      "--recover cannot be combined with --backup",
		"--rehearse":                                  "--rehearse requires --recover",
		"--recover /mnt/backups --rehearse --lost n2": "omit --lost",
		"--lost n2":                                   "--lost requires --recover",
		"-y --acme-directory https://ca.test/":        "--agree-tos",
	} {
		var out bytes.Buffer
		code := run(t.Context(), strings.Fields("setup root@server.test "+flags), strings.NewReader(""), &out, &out, func(string) string { return "" })
		if code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d with %q, want %d with %q", flags, code, &out, exitUsage, want)
		}
	}
}
