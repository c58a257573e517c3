package fleet

import (
	"encoding/csv"
	"strings"
	"testing"
)

func TestCSVTextStaysTextInSpreadsheets(t *testing.T) {
	for prefix, names := range map[string][]string{
		"":  {"", "acme", "a=1", "marketing", "mar1ne", "truest", "Ünal", `a,"b";=1`, "a\n=1"},
		"'": {"=1+1", "+1", "-1", "@SUM(A1)", "\t=1", " =1", "＝1", "007", "1e5", "2027-01-01", "mar-1", "Sept2", "TRUE", "'quoted", `"=1`},
	} {
		for _, name := range names {
			fields, err := csv.NewReader(strings.NewReader(csvText(name) + ",next\n")).Read()
			if err != nil || len(fields) != 2 || fields[0] != prefix+name {
				t.Errorf("csvText(%q) is read as %q, %v, want %q", name, fields, err, prefix+name)
			}
		}
	}
}
