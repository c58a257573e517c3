// Command mesh-postgres-cluster runs in a shipped module. Package internal/programs/postgrescluster has its code and design.
package main

import "github.com/mesh-control/mesh/internal/programs/postgrescluster"

func main() { postgrescluster.Main() }
