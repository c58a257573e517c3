package external

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestApplyBuildsCredentials(t *testing.T) {
	password := writeFile(t, "p@ss/,word\n")
	got, err := Options{
		Database: "postgres://mesh@a,b:6432/mesh?sslmode=require", DatabasePasswordFile: password,
		Broker: "amqps://admin@a,[fd00::2]:5673", BrokerPasswordFile: password,
		S3: "https://s3.example.org/bucket/mesh", S3Region: "eu-west-1",
		S3CredentialsFile: writeFile(t, "[default]\naws_access_key_id = key\nexport AWS_SECRET_ACCESS_KEY='se=cret'\n"),
		SourceRepository:  "https://deploy@git.example.org/mesh.git", SourceTokenFile: password,
	}.Apply(Services{})
	want := Services{
		Database: schema.Credential{URL: "postgres://mesh:p%40ss%2F,word@a:5432,b:6432/mesh?sslmode=require"},
		Broker:   schema.Credential{URL: "amqps://a:5671/", Addresses: "[fd00::2]:5673", CA: "system"},
		BrokerAdmin: schema.Credential{
			URL: "https://a:15671", Addresses: "[fd00::2]:15671", User: "admin", Password: "p@ss/,word", CA: "system",
		},
		S3:     schema.Credential{URL: "https://s3.example.org/bucket/mesh?region=eu-west-1", User: "key", Password: "se=cret"},
		Source: schema.Credential{URL: "https://git.example.org/mesh.git", User: "deploy", Password: "p@ss/,word"},
	}
	if err != nil || got != want {
		t.Fatalf("Apply = %+v, %v\nwant %+v", got, err, want)
	}
	wantRows := [][2]string{
		{"database", "postgres://a:5432,b:6432/mesh"}, {"broker", "amqps://a:5671,[fd00::2]:5673"},
		{"storage", "https://s3.example.org/bucket/mesh"}, {"source", "https://git.example.org/mesh.git"},
	}
	if rows := got.Describe(); !slices.Equal(rows, wantRows) {
		t.Errorf("Describe = %q, want %q", rows, wantRows)
	}
	if again, err := (Options{}).Apply(got); err != nil || again != got {
		t.Errorf("empty options changed the saved services to %+v, %v", again, err)
	}
}

func TestApplyRejectsBadOptions(t *testing.T) {
	password := writeFile(t, "hunter2")
	database := func(url string) Options { return Options{Database: url, DatabasePasswordFile: password} }
	for want, options := range map[string]Options{
		"contains a password":                 database("postgres://mesh:hunter2@a/mesh"),
		"parameter password is not supported": database("postgres://mesh@a/mesh?password=hunter2"),
		"--database: expected a URL":          database("host=a password=hunter2"),
		"needs a user and a database":         database("postgres://mesh@a"),
		"host 2 is invalid":                   database("postgres://mesh@a,/mesh"),
		"port of host 2":                      database("postgres://mesh@a,b:70000/mesh"),
		"--database-password-file is missing": {Database: "postgres://mesh@a/mesh"},
		"--database is missing":               {DatabasePasswordFile: password},
		"one line of text":                    {Database: "postgres://mesh@a/mesh", DatabasePasswordFile: writeFile(t, "\n")},
		"at most 32768 are read":              {Database: "postgres://mesh@a/mesh", DatabasePasswordFile: writeFile(t, strings.Repeat("x", 40<<10))},
		"implies sslmode=verify-full":         {Database: "postgres://mesh@a/mesh?sslmode=prefer", DatabasePasswordFile: password, DatabaseCA: "system"},
		"--broker: expected a URL":            {Broker: "amqp://admin@a", BrokerPasswordFile: password},
		"only the virtual host /":             {Broker: "amqps://admin@a/other", BrokerPasswordFile: password},
		"no PEM certificate":                  {Broker: "amqps://admin@a", BrokerPasswordFile: password, BrokerCA: password},
		"one host and a bucket":               {S3: "https://s3.example.org", S3CredentialsFile: password},
		"must have the lines":                 {S3: "https://s3.example.org/bucket", S3CredentialsFile: password},
		"--source-repository: expected a URL": {SourceRepository: "git@example.org:mesh.git"},
	} {
		_, err := options.Apply(Services{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Apply(%+v) = %v, want an error with %q and without the password", options, err, want)
		}
	}
}

func FuzzParseURL(f *testing.F) {
	for _, seed := range []string{"postgres://u@a:1,b/db?x=y", "postgres://u@[::1],[::2]:5/db", "postgres://a@b@c,d#e", "postgres://,", "://", "postgres://a:s:"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, hosts, err := parseURL(text, "", "5432", "postgres")
		if err != nil {
			return
		}
		_, again, err := parseURL("postgres://"+strings.Join(hosts, ","), "", "1", "postgres")
		if err != nil || !slices.Equal(again, hosts) {
			t.Errorf("hosts of %q = %q, which parse as %q, %v", text, hosts, again, err)
		}
	})
}

func TestParseS3CredentialsUsesTheFirstProfile(t *testing.T) {
	const text = "[default]\r\naws_access_key_id = a\r\naws_secret_access_key = b\r\n[other]\r\naws_access_key_id = c\r\naws_secret_access_key = d\r\n"
	if accessKey, secretKey, err := ParseS3Credentials(text); accessKey != "a" || secretKey != "b" || err != nil {
		t.Errorf("keys = %q, %q, %v; want a and b", accessKey, secretKey, err)
	}
}

func TestParseS3CredentialsRefusesTemporaryKeys(t *testing.T) {
	const key = "aws_access_key_id = a\naws_secret_access_key = b\n"
	for text, refused := range map[string]bool{
		key + "export AWS_SESSION_TOKEN=t0ken\n":                         true,
		"[default]\naws_session_token = t0ken\n" + key:                   true,
		key + "AWS_SESSION_TOKEN=\n":                                     false,
		"[default]\n" + key + "[sso]\naws_session_token = t0ken\n" + key: false,
	} {
		_, _, err := ParseS3Credentials(text)
		if (err != nil) != refused || (refused && (!strings.Contains(err.Error(), "IAM user") || strings.Contains(err.Error(), "t0ken"))) {
			t.Errorf("%q: error = %v, want refused = %t", text, err, refused)
		}
	}
}

func FuzzParseS3Credentials(f *testing.F) {
	f.Add("AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b/c=\n")
	f.Add("[default]\r\naws_access_key_id = a\r\nexport AWS_SECRET_ACCESS_KEY=\"b\"\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		accessKey, secretKey, err := ParseS3Credentials(text)
		if (err == nil) != (accessKey != "" && secretKey != "") || !strings.Contains(text, accessKey) || !strings.Contains(text, secretKey) {
			t.Errorf("keys = %q, %q, %v; want two parts of the input, or an error", accessKey, secretKey, err)
		}
	})
}
