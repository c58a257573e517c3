// Command server is the application of the deploy tests. It knows nothing about Mesh and does not help a
// deploy: it exits at once on SIGTERM, and opens a database connection for each write.
//
// $RELEASE names its version. Words in that name select faults: crash, unhealthy, bad-migration and
// slow-migration.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/net/websocket"
)

var release = os.Getenv("RELEASE")

func main() {
	if len(os.Args) > 1 {
		migrate()
		return
	}
	if strings.Contains(release, "crash") {
		log.Fatal("this release crashes")
	}
	http.HandleFunc("/", describe)
	http.HandleFunc("POST /sql", query)
	http.HandleFunc("POST /write", write)
	http.HandleFunc("POST /files", listFiles)
	http.HandleFunc("/slow", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		time.Sleep(time.Second) // keeps the response open across a switch
		describe(w, r)
	})
	http.Handle("/echo", websocket.Handler(func(c *websocket.Conn) { _, _ = io.Copy(c, c) }))
	log.Fatal(http.ListenAndServe(":3000", nil))
}

func migrate() {
	_, err := execute(`CREATE TABLE IF NOT EXISTS orders (id int); CREATE TABLE IF NOT EXISTS migrations (release text);
		INSERT INTO migrations VALUES ('` + release + `')`)
	switch {
	case err != nil:
		log.Fatal(err)
	case strings.Contains(release, "bad-migration"):
		log.Fatal("this migration fails")
	case strings.Contains(release, "slow-migration"):
		time.Sleep(3 * time.Second) // leaves the test time to inject a fault
	}
}

func describe(w http.ResponseWriter, _ *http.Request) {
	if strings.Contains(release, "unhealthy") {
		w.WriteHeader(http.StatusInternalServerError)
	}
	fmt.Fprintf(w, `{"release": %q, "node": %q, "cookieKey": %q, "databaseURL": %q}`,
		release, os.Getenv("NODE"), os.Getenv("COOKIE_KEY"), os.Getenv("DATABASE_URL"))
}

// query runs the request's body as SQL, and responds with the first column.
func query(w http.ResponseWriter, r *http.Request) {
	statement, _ := io.ReadAll(r.Body)
	results, err := execute(string(statement))
	if err != nil || len(results) == 0 {
		http.Error(w, fmt.Sprintf("run %q: %v", statement, err), http.StatusInternalServerError)
		return
	}
	for _, row := range results[0].Rows {
		fmt.Fprintf(w, "%s\n", row[0])
	}
}

// write stores the number in the request's body as a row, and as a file if there is a volume.
func write(w http.ResponseWriter, r *http.Request) {
	number, _ := io.ReadAll(r.Body)
	_, err := execute("INSERT INTO orders VALUES (" + string(number) + ")")
	if dir := os.Getenv("FILES"); err == nil && dir != "" {
		err = os.WriteFile(dir+"/"+string(number), nil, 0o600)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	describe(w, r)
}

func listFiles(w http.ResponseWriter, _ *http.Request) {
	files, _ := os.ReadDir(os.Getenv("FILES"))
	for _, file := range files {
		fmt.Fprintln(w, file.Name())
	}
}

func execute(statement string) ([]*pgconn.Result, error) {
	ctx := context.Background()
	conn, err := pgconn.Connect(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	return conn.Exec(ctx, statement).ReadAll()
}
