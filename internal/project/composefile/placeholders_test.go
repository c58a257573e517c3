package composefile

import (
	"fmt"
	"strings"
	"testing"
)

// Each secret starts with "hidden".
const dotEnvWithSecrets = `DB_PASSWORD=hidden-01
REDIS_PASSWORD=hidden-02
NPM_TOKEN=hidden-03
STRIPE_KEY=hidden-04
MASTER_KEY=hidden-05
DB_PASSWORD_PROD=hidden-06
SMTP_AUTH=hidden-07
SENTRY_DSN=https://hidden-08@errors.example.org/1
MYSQL_DSN=app:hidden-09@tcp(db:3306)/app
DBPASS=hidden-10
MAILER=hidden-11
APP_NAME=shop-${MAILER}
RELEASE=bookworm
WEB=8080
MEMORY=64m
DB_USER=app
`

// importAsText returns everything that an import would write or print.
func importAsText(t *testing.T, dir string) (string, error) {
	t.Helper()
	result, err := Import(t.Context(), Options{Name: "shop", Files: []string{Find(dir)}})
	if err != nil {
		return err.Error(), err
	}
	return fmt.Sprint(string(mustMarshalJSON(t, result.Module)), result.Files, notesText(result.Notes)), nil
}

// assertContains checks that text contains each part, or lacks it if the part starts with "!".
func assertContains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, want := range parts {
		if part, absent := strings.CutPrefix(want, "!"); strings.Contains(text, part) == absent {
			t.Errorf("want %s in:\n%s", want, text)
		}
	}
}

func mustRunGit(t *testing.T, dir string, args ...string) {
	t.Helper()
	_, err := runGit(t.Context(), dir, append([]string{"-c", "user.name=a", "-c", "user.email=a@example.org"}, args...)...)
	must(t, err)
}

func TestUncommittedSecretsBecomeReferences(t *testing.T) {
	t.Parallel()
	const file = `services:
  test:
    image: a:${RELEASE}
    ports: ["${WEB}:80"]
    mem_limit: ${MEMORY}
    volumes: [./.env:/app/.env:ro]
    logging: {options: {token: "${MAILER}"}}
    environment:
      DB_PASSWORD: ${DB_PASSWORD}
      STRIPE_KEY: ${STRIPE_KEY}
      MASTER_KEY: ${MASTER_KEY:?}
      REPORT_PASSWORD: ${DB_PASSWORD_PROD:-none}
      SMTP_AUTH:
      SENTRY_DSN: ${SENTRY_DSN}
      MYSQL_DSN: $MYSQL_DSN
      DATABASE_URL: postgres://${DB_USER}:${DBPASS}@db/app
      APP_NAME:
`
	for state, prepare := range map[string]func(t *testing.T, dir string){
		"outside a repository": func(*testing.T, string) {},
		"ignored":              func(t *testing.T, dir string) { tree{".gitignore": ".env"}.write(t, dir) },
		"untracked":            func(t *testing.T, dir string) { mustRunGit(t, dir, "init") },
		"staged": func(t *testing.T, dir string) {
			mustRunGit(t, dir, "init")
			mustRunGit(t, dir, "add", ".")
		},
		"committed with other values": func(t *testing.T, dir string) {
			tree{".gitignore": "", ".env": strings.ReplaceAll(dotEnvWithSecrets, "hidden", "example")}.write(t, dir)
			mustRunGit(t, dir, "add", ".")
			mustRunGit(t, dir, "commit", "-m", "a")
			tree{".env": dotEnvWithSecrets}.write(t, dir)
		},
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			dir := tree{"compose.yaml": file, ".env": dotEnvWithSecrets}.write(t, t.TempDir())
			prepare(t, dir)
			got, err := importAsText(t, dir)
			must(t, err)
			assertContains(t, got, "!hidden", "library/a:bookworm", `"host":8080`, `"memory":67108864`, `"content":"${secret.env}"`,
				`"env":{"APP_NAME":"shop-${secret.mailer}","DATABASE_URL":"postgres://app:${secret.dbpass}@db/app","DB_PASSWORD":"${secret.db-password}",`+
					`"MASTER_KEY":"${secret.master-key}","MYSQL_DSN":"${secret.mysql-dsn}","REPORT_PASSWORD":"${secret.db-password-prod}",`+
					`"SENTRY_DSN":"${secret.sentry-dsn}","SMTP_AUTH":"${secret.smtp-auth}","STRIPE_KEY":"${secret.stripe-key}"}`)
		})
	}
}

func TestCommittedValuesAreWritten(t *testing.T) {
	t.Parallel()
	dir := tree{".gitignore": "", "compose.yaml": composeFileWithService(`command: "run ${DBPASS}"`), ".env": "DBPASS=example"}.write(t, t.TempDir())
	mustRunGit(t, dir, "add", ".")
	mustRunGit(t, dir, "commit", "-m", "a")
	got, err := importAsText(t, dir)
	must(t, err)
	assertContains(t, got, `"command":["run","example"]`)
}

func TestSecretInAFieldWithoutReferencesIsRefused(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`command: [server, --requirepass, "${REDIS_PASSWORD}"]`:    `container app: "command" would contain the value of ${REDIS_PASSWORD}`,
		`healthcheck: {test: [CMD, cli, -a, "${REDIS_PASSWORD}"]}`: `"health" would contain the value of ${REDIS_PASSWORD}`,
		`entrypoint: "run ${APP_NAME}"`:                            `"entrypoint" would contain the value of ${MAILER}`,
		`labels: {a: "${MAILER}"}`:                                 `"labels" would contain the value of ${MAILER}`,
		`label_file: .env`:                                         `"labels" would contain the value of ${DBPASS}`,
		`hostname: "${STRIPE_KEY}"`:                                `"hostname" would contain the value of ${STRIPE_KEY}`,
		`cap_add: ["${STRIPE_KEY}"]`:                               `"capabilities" would contain the value of ${STRIPE_KEY}`,
		`build: {args: {A: "${NPM_TOKEN}"}}`:                       `artifact app: "args" would contain the value of ${NPM_TOKEN}`,
		`build: {args: [NPM_TOKEN]}`:                               `artifact app: "args" would contain the value of ${NPM_TOKEN}`,
		`build: {dockerfile_inline: "FROM a\nRUN b ${NPM_TOKEN}"}`: `"app.Dockerfile" would contain the value of ${NPM_TOKEN}`,
		`build: "https://${MAILER}@git.example/a.git"`:             "https://${MAILER}@git.example/a.git is outside",
		`ports: ["${DBPASS}:80"]`:                                  "--plain DBPASS",
		`user: "${UNSET:?is not ${DBPASS}}"`:                       "is not ${DBPASS}",
	} {
		got, err := importAsText(t, tree{"compose.yaml": composeFileWithService(keys), ".env": dotEnvWithSecrets}.write(t, t.TempDir()))
		if err == nil {
			t.Errorf("%s was imported", keys)
		}
		assertContains(t, got, want, "!hidden", "--name shop --plain ")
	}
}

func TestSecretsOfIncludedProjects(t *testing.T) {
	t.Parallel()
	got, err := importAsText(t, tree{
		"compose.yaml": "include: [a/c.yaml, {path: b/c.yaml, env_file: b.env}]", ".env": "ROOT=hidden-0",
		"a/c.yaml": "services: {a: {image: 'a:${T}', environment: [DBPASS, DB_NAME]}}", "a/.env": "DBPASS=hidden-1\nDB_NAME=a-${ROOT}\nT=edge",
		"b/c.yaml": "services: {b: {image: b:1, environment: {P: '${DBPASS}'}}}", "b.env": "DBPASS=hidden-2",
	}.write(t, t.TempDir()))
	must(t, err)
	assertContains(t, got, "!hidden", "a:edge", `{"DBPASS":"${secret.dbpass}","DB_NAME":"a-${secret.root}"}`, `{"P":"${secret.dbpass-2}"}`, "a/.env: becomes a secret")
}

func TestEnvFileErrorsQuoteNoValue(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"A=1\nB='hidden": "line 2: unterminated quoted value", "hidden/1+==": "line 1: unexpected character",
		"A=hidden${": "dropped from A;", "A=hidden\nB=${C:?$A}": "dropped from B;",
	} {
		got, _ := importAsText(t, tree{"compose.yaml": composeFileWithService(""), ".env": text}.write(t, t.TempDir()))
		assertContains(t, got, want, "!hidden")
	}
}

func TestIsClearlyPublic(t *testing.T) {
	t.Parallel()
	const always, ifStructural, never = "always", "if structural", "never"
	for want, assignments := range map[string][]string{
		always: {
			"DB_PASSWORD=", "AUTH_ENABLED=true", "WORKERS=4", "TZ=Europe/Paris", "POSTGRES_DB=shop", "KEYCLOAK_VERSION=26.0-1", "DB_HOST=db:5432",
			"APP_NAME=My Shop", "BIND=0.0.0.0", "API=https://api.example.org/v1",
		},
		ifStructural: {"RELEASE=edge", "TAG=0123456789abcdef0123456789abcdef01234567", "AUTH_PORT=9000", "TLS_KEY=./tls/site.key", "PIN=1234"},
		never:        {"PASSWORD_USER=a!b", "DBPW=postgres", "API_KEY2=abc", "DB_HOST=redis://:a@db", "SECRET=/0123456789abcdefghijABCDEFG", "OTP=123456"},
	} {
		for _, text := range assignments {
			name, value, _ := strings.Cut(text, "=")
			got := map[[2]bool]string{{true, true}: always, {false, true}: ifStructural, {false, false}: never}[[2]bool{
				isClearlyPublic(name, value, false), isClearlyPublic(name, value, true),
			}]
			if got != want {
				t.Errorf("%s is public %s, want %s", text, got, want)
			}
		}
	}
}
