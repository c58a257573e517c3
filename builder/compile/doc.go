// Package compile plans how a bundle is built: the commands, their network access, the output files and the
// start command. It only reads the source, so `mesh module check` and the builder get the same result. The
// commands are run by package toolchain or by BuildKit.
//
// Without [Options.Sandbox], a job has two kinds of step. Download steps run no code from the project or its
// dependencies. Compile steps have no network.
//
// If a project cannot be built that way, [Job.NeedsSandbox] gives the reason. The caller must then plan the
// job again for BuildKit.
//
// # Download steps
//
// Outside the sandbox, download steps have an unconfined network, which is why they must run no project code.
//
//   - Tools run outside the source, where they would load files such as .cargo/config.toml. npm runs inside it, with
//     scripts off and the program settings of .npmrc overridden.
//   - pip downloads only wheels, by version and hash. npm ignores hashes for git dependencies, so those count as
//     unlocked.
//
// # Bundles
//
//   - A bundle is one tar, which archive resources use too. If only containers and jobs use it, the files of
//     [Product.IsDependency] are in a layer of the image instead. Interpreted projects are under app/, so they fit on any base.
//   - uv and Poetry locks become pip requirements. This needs no extra tool and works air-gapped. A Poetry 1 lock
//     with two versions of one package is refused.
//   - pnpm and Yarn come from the npm registry, so mirrors and credentials apply and Corepack is not needed.
//   - A Python build backend runs only if nothing else lists the dependencies, because it is unlocked code. pip's
//     RECORD files are dropped and its scripts rewritten, because they depend on the installation path.
//   - Node and Python run on their toolchain image. It is large, but already pinned, and has the libraries that
//     native code linked against. Static programs run on the layer of package staticbase.
//   - A static site with a build script is a Node bundle of which only the output is kept. Private files are left out of
//     the tar, and hashed names are recognised here, where it is known which files were committed.
//   - The start command depends only on the source.
//
// # Other base images
//
// If the base's interpreter version or C library differs from the toolchain's, dependencies are installed in the base
// itself. If the base has no pip or npm, or the builder's network is off, pip selects wheels for the base, and a Node
// build warns.
//
// # Scripts and secrets
//
// A Node build runs install scripts and then the build script. It removes development packages, except when the start
// command may use them, in pnpm workspaces, and with some Yarn 2+ projects. With the network off, install scripts are
// skipped with a warning, and on the default base a native add-on without a binary fails the build.
//
// Only the steps that fetch packages get build secrets. Those steps include the install scripts of pnpm and Yarn, and
// the builds of Python source packages and git dependencies. Yarn also gets them for the build script, because it
// cannot read its configuration otherwise.
//
// # Python archives
//
// A Python archive holds src/, or else the whole project, with its dependencies beside it.
package compile
