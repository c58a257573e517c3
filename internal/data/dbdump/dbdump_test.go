package dbdump

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"
)

func fixture(t testing.TB, name string) string {
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func compress(text string) string {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	io.WriteString(w, text)
	w.Close()
	return out.String()
}

func convert(provision, dump string) (string, error) {
	var script strings.Builder
	content, _, err := Open(iotest.HalfReader(strings.NewReader(dump)), provision)
	switch {
	case err != nil:
	case provision == MySQL:
		_, err = ConvertMySQL(&script, content)
	default:
		_, err = ConvertPostgreSQL(&script, content, "shop")
	}
	return script.String(), err
}

// sentByPsql returns the requests that psql would send. It fails the test if psql would interpret any text of the dump.
func sentByPsql(t *testing.T, script string) (requests []string) {
	copying := false
	for line := range strings.Lines(strings.TrimSuffix(script, scriptEnd)) {
		if copying || line == "\n" {
			copying = copying && line != "\\.\n" && line != "\\.\r\n"
			continue
		}
		sql, err := base64.StdEncoding.DecodeString(strings.TrimSuffix(strings.TrimPrefix(line, encodedStart), encodedEnd))
		if err != nil || !strings.HasPrefix(line, encodedStart) {
			t.Fatalf("the script has the line %q, want only encoded statements and rows", line)
		}
		request := strings.TrimSuffix(string(sql), ";\n")
		requests, copying = append(requests, request), pgCopy.MatchString(request)
	}
	if copying || strings.Contains(script, "\x00") {
		t.Fatalf("script = %q, want complete rows without zero bytes", script)
	}
	return requests
}

func TestConvertPostgreSQLSplitsAndSkips(t *testing.T) {
	long := strings.Repeat("x;", pieceBytes)
	for dump, want := range map[string]string{
		`SELECT '\'; SELECT E'\';''\';', ";";`:                        `SELECT '\'|SELECT E'\';''\';', ";"`,
		"SELECT $a$ $$; \\q $a$, a$b$; /* /* ; */ ' */ SELECT 2;":     "SELECT $a$ $$; \\q $a$, a$b$|SELECT 2",
		`SET standard_conforming_strings = off; SELECT '\';';`:        `SET standard_conforming_strings = off|SELECT '\';'`,
		byteOrderMark + "\\restrict k\r\nSELECT 1;\r\n\\unrestrict k": "SELECT 1",
		"DROP TABLE t; CREATE TABLE t (); DROP TABLE t;":              "CREATE TABLE t ()|DROP TABLE t",
		"INSERT INTO t VALUES (1); INSERT INTO t VALUES (2); END;":    "INSERT INTO t VALUES (1);\nINSERT INTO t VALUES (2)|END",
		"CREATE POLICY p ON t TO a; CREATE POLICY q ON t TO a, shop;": "CREATE POLICY q ON t TO shop",
		"COPY t (a) FROM stdin;\n" + long + "\\.\n\\q\n\\.\nEND;":     "COPY t (a) FROM stdin|END",
		"SELECT '" + long + "'; END;":                                 "SELECT '" + long + "'|END",
	} {
		script, err := convert(PostgreSQL, dump)
		if got := strings.Join(sentByPsql(t, script), "|"); err != nil || got != want {
			t.Errorf("%.80q: requests = %.80q, %v; want %.80q", dump, got, err, want)
		}
	}
}

func TestConvertMySQLChangesDefinitionsButNoRows(t *testing.T) {
	dump := fixture(t, "mysql8.sql")
	script, err := convert(MySQL, compress(dump))
	if err != nil {
		t.Fatal(err)
	}
	converted := strings.Split(script, "\n")
	for i, line := range strings.Split(dump, "\n") {
		if strings.HasPrefix(line, "INSERT") {
			if converted[i] != line {
				t.Errorf("line %d = %q, want %q", i+1, converted[i], line)
			}
			converted[i] = ""
		}
	}
	for _, foreign := range []string{"_0900_", "DEFINER=", "GTID", "SET @@SESSION", "`blog`", "80023"} {
		if strings.Contains(strings.Join(converted, "\n"), foreign) {
			t.Errorf("the script contains %q, want it removed", foreign)
		}
	}
}

func TestConvertRefusesWithTheCause(t *testing.T) {
	zipped := compress(fixture(t, "postgres17.sql"))
	for _, c := range []struct{ provision, dump, want string }{
		{PostgreSQL, "", "no statements"},
		{PostgreSQL, "SELECT 1;\n\\i more.sql\n", "line 2 of the dump has the client command `\\i`"},
		{PostgreSQL, "SELECT 1 \\g out\n;", "client command"},
		{PostgreSQL, "\\connect a\nCREATE TABLE t ();\n\\connect b\n", "several databases"},
		{PostgreSQL, "-- PostgreSQL database cluster dump\nSELECT 1;", "pg_dumpall"},
		{PostgreSQL, "COPY t FROM 'rows.csv';", "a file or options"},
		{PostgreSQL, "COPY t FROM stdin;\n\x00\n\\.\n", "zero byte"},
		{PostgreSQL, "COPY t FROM stdin; END;\n\\.\n", "text after COPY"},
		{PostgreSQL, zipped[:len(zipped)-1], "truncated"},
		{PostgreSQL, fixture(t, "mysql8.sql"), "this is a mysql dump"},
		{PostgreSQL, "ALTER TABLE ONLY public.t FORCE ROW LEVEL SECURITY; CREATE POLICY p ON public.t FOR SELECT TO a;", "table t forces row security"},
		{PostgreSQL, "PK\x03\x04", "zip format"},
		{PostgreSQL, "-- PostgreSQL database dump\nSET a = 0;\nCREATE SCHEMA s;\n-- PostgreSQL database dump complete\n", "no table"},
		{MySQL, "-- MySQL dump\nSET a = 0;\n-- Dump completed\n", "no table"},
		{MySQL, "-- nothing\n", "no statements"},
		{MySQL, "source more.sql;", "client command"},
		{MySQL, "\\. more.sql\n", "client command"},
		{MySQL, "USE a; DO 1; USE b;", "several databases"},
		{MySQL, "/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */; DO 1;", "truncated"},
		{Redis, "SET a 1", "not an RDB file"},
	} {
		if _, err := convert(c.provision, c.dump); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%.60q: error = %v, want %q", c.dump, err, c.want)
		}
	}
}

func TestConvertRefusesADumpThatIsCutAtAnyLine(t *testing.T) {
	for provision, dump := range map[string]string{PostgreSQL: fixture(t, "postgres17.sql"), MySQL: fixture(t, "mysql8.sql")} {
		for end := range strings.LastIndex(dump, " complete") {
			if dump[end] != '\n' {
				continue
			}
			if _, err := convert(provision, dump[:end]); !errors.Is(err, ErrTruncated) && !errors.Is(err, errEmpty) {
				t.Fatalf("%s, first %d bytes: error = %v, want %v", provision, end, err, ErrTruncated)
			}
		}
	}
}

func TestDetectReadsTheVersionOfACompressedArchive(t *testing.T) {
	if got, want := Detect([]byte(compress(fixture(t, "postgres17.dump")))), (Format{PostgreSQL, "custom", 17}); got != want {
		t.Errorf("format = %+v, want %+v", got, want)
	}
}

func FuzzConvertPostgreSQLLeavesNothingForPsqlToInterpret(f *testing.F) {
	f.Add(fixture(f, "source-postgres.sql"))
	f.Add("\\connect a\nCOPY \"t\" (a, b) FROM stdin;\n\\q\n\\.\r\nINSERT INTO t VALUES (E'\\'', $x$;$x$); /* a */")
	f.Fuzz(func(t *testing.T, dump string) {
		if script, err := convert(PostgreSQL, dump); err == nil {
			sentByPsql(t, script)
		}
	})
}

func FuzzConvertMySQLKeepsStrings(f *testing.F) {
	f.Add("DELIMITER ;;\n/*!50003 CREATE*/ DEFINER=`a`@'b' x COLLATE utf8mb4_de_pb_0900_ai_ci;; # c\nUSE `a`;;")
	f.Add(fixture(f, "source-mysql.sql"))
	f.Fuzz(func(t *testing.T, text string) {
		if script, err := convert(MySQL, text); (err == nil) != strings.HasSuffix(script, MySQLTrailer) {
			t.Errorf("script = %q, %v; want the trailer only after a success", script, err)
		}
		var script strings.Builder
		statement := "UPDATE t SET a = '" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(text) + "';"
		if _, err := ConvertMySQL(&script, strings.NewReader(statement)); err != nil || !strings.HasPrefix(script.String(), statement) {
			t.Errorf("script = %q, %v; want %q", script.String(), err, statement)
		}
	})
}
