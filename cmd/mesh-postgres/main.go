// Command mesh-postgres runs in a shipped module. Package internal/programs/postgres has its code and design.
package main

import "github.com/mesh-control/mesh/internal/programs/postgres"

func main() { postgres.Main() }
