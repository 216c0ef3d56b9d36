// SPDX-License-Identifier: Apache-2.0

package house

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
)

// importRules says which other packages of this module a package may import, and why it
// must not import more. The root package and cmd may import all, and all may import
// internal/invariant and internal/borrow, which check nothing in normal
// builds, and internal/coherence, which only names the modes.
var importRules = map[string]struct {
	may []string
	why string
}{
	"cache":                           {nil, "the shared types depend on nothing"},
	"internal/host":                   {nil, "a machine has interfaces and sockets whether or not there is a cache on it"},
	"ccf":                             {[]string{"cache", "internal/textenc", "secret"}, "configuration is read before anything else exists"},
	"internal/invitation":             {[]string{"internal/host", "internal/netconn", "internal/textenc", "secret"}, "it is a text, and joins nothing by itself"},
	"internal/textfmt":                {nil, "a number reads the same in every message"},
	"internal/textenc":                {nil, "an encoding is independent of the file format"},
	"ccf/stock":                       {[]string{"ccf", "cache"}, "it only holds files"},
	"internal/node":                   {[]string{"internal/archive/retention", "internal/archive/flushed", "internal/archive", "internal/rdb", "internal/rdb/export", "internal/mesh/bus", "internal/eviction", "internal/shared", "internal/mesh/gossip", "internal/order/replica", "internal/bulk", "internal/persist", "internal/vfs", "internal/order", "internal/order/commands", "internal/order/fork", "internal/order/transport", "internal/commandcodec", "internal/valuecodec", "internal/rawsock", "internal/sleep", "internal/exact", "internal/consensus", "internal/raftlog", "beacon", "cache", "ccf", "fields", "secret", "internal/changelog", "internal/converge", "internal/discovery", "internal/disk", "internal/host", "internal/jcs", "internal/jcs/link", "internal/mesh", "internal/mesh/repair", "internal/mesh/fetch", "internal/mesh/lease", "internal/mesh/survey", "internal/region", "internal/region/merge", "internal/store", "internal/remote", "internal/store/collection", "internal/netconn", "internal/history", "internal/health"}, "it puts the parts together, and knows no listener of the program"},
	"internal/region":                 {[]string{"cache", "internal/changelog", "internal/valuecodec", "internal/region/merge", "internal/store", "internal/store/collection"}, "the core must run without sockets, files and clocks"},
	"internal/region/merge":           {[]string{"cache", "internal/store", "internal/store/collection"}, "it decides between versions, and sends nothing"},
	"internal/store":                  {[]string{"internal/valuecodec", "internal/eviction", "cache", "internal/store/collection"}, "memory knows no peer, and decides between no versions"},
	"fields":                          {[]string{"cache", "internal/valuecodec"}, "merging two hashes needs no region"},
	"internal/store/collection":       {[]string{"internal/slab", "cache", "fields", "internal/valuecodec"}, "merging two collections needs no region"},
	"internal/hll":                    {nil, "a sketch is a string"},
	"internal/geo":                    {nil, "a place is a number"},
	"internal/consensus":              {[]string{"cache", "internal/valuecodec", "internal/raftlog", "internal/vfs"}, "a group orders bytes, and is handed a state machine and a transport"},
	"internal/raftlog":                {[]string{"internal/valuecodec", "internal/vfs"}, "the files of a member know nothing of its group"},
	"internal/exact":                  {[]string{"internal/commandcodec", "cache", "internal/changelog", "internal/store/collection", "internal/consensus", "internal/sleep", "internal/valuecodec"}, "the replicated state knows neither links nor listeners"},
	"internal/valuecodec":             {[]string{"cache"}, "the fields of every binary format know none of the formats"},
	"internal/changelog":              {[]string{"cache", "internal/valuecodec"}, "the log does not depend on its readers"},
	"internal/disk":                   {[]string{"cache", "internal/changelog", "internal/sleep", "internal/store/collection"}, "a record on disk is one of the log's; what is behind it is a region, and it knows none"},
	"internal/remote":                 {[]string{"cache", "internal/sleep", "internal/store/collection"}, "what is on a server is a key, a value and a version; what is behind it is a region, and it knows none"},
	"internal/converge":               {[]string{"cache", "internal/valuecodec"}, "comparing two views needs neither"},
	"internal/jcs":                    {[]string{"cache", "javaser"}, "what Java nodes say can be read without a node"},
	"internal/jcs/link":               {[]string{"cache", "internal/changelog", "javaser", "internal/jcs", "internal/sleep", "internal/netconn"}, "Java nodes are linked with without knowing the mesh"},
	"javaser":                         {nil, "Java's streams exist without JCS and without a cache"},
	"metrics":                         {[]string{"internal/health", "cache"}, "it renders what a node says of itself and nothing else"},
	"internal/rawsock":                {nil, "it knows descriptors only"},
	"internal/netconn":                {nil, "every listener uses it"},
	"packaging/module":                {nil, "it copies the source, and is no part of it"},
	"internal/persist":                {[]string{"cache", "internal/changelog", "internal/valuecodec", "internal/vfs"}, "it stores records in order, and does not know what they mean"},
	"internal/archive":                {[]string{"cache", "internal/archive/flushed", "internal/archive/retention", "internal/persist", "internal/sleep", "internal/textfmt", "internal/vfs"}, "it keeps files, and knows neither regions nor connections"},
	"internal/archive/flushed":        {[]string{"cache", "internal/archive/retention", "internal/persist", "internal/sleep", "internal/textfmt", "internal/vfs"}, "it links files, and reads no record"},
	"internal/archive/retention":      {[]string{"internal/eviction"}, "the node, the server and the reader of redis.conf share it"},
	"internal/archive/recall":         {[]string{"cache", "internal/archive", "internal/archive/flushed", "internal/converge", "internal/importer", "internal/jcs", "internal/persist", "internal/rdb", "internal/rdb/export", "internal/region", "internal/respclient", "internal/store", "internal/textfmt", "internal/vfs"}, "it is a client of a service, and runs no node"},
	"internal/vfs":                    {nil, "a file system knows nothing of what it stores"},
	"internal/testutil/memfs":         {[]string{"internal/vfs"}, "a twin of the file system and nothing more"},
	"internal/sleep":                  {nil, "time passes everywhere"},
	"internal/mesh":                   {[]string{"cache", "internal/changelog", "internal/converge", "internal/sleep", "internal/store/collection", "internal/netconn", "internal/rawsock", "internal/valuecodec", "internal/health"}, "the protocol is handed regions and a directory; it finds neither by itself"},
	"internal/mesh/repair":            {[]string{"cache", "internal/mesh", "internal/changelog", "internal/converge", "internal/sleep", "internal/store/collection", "internal/valuecodec"}, "it is handed regions and links, and needs no other protocol"},
	"internal/testutil/meshtest/fake": {[]string{"cache", "internal/converge"}, "the tests of package mesh import it"},
	"internal/testutil/meshtest":      {[]string{"cache", "internal/mesh", "internal/changelog", "internal/valuecodec", "internal/testutil/memnet", "internal/testutil/meshtest/fake"}, "it runs a mesh without any of its protocols"},
	"internal/mesh/fetch":             {[]string{"cache", "internal/mesh", "internal/changelog", "internal/valuecodec"}, "a get needs links, and no other protocol"},
	"internal/mesh/lease":             {[]string{"cache", "internal/mesh", "internal/converge", "internal/valuecodec"}, "leases and votes need links and members, and no other protocol"},
	"internal/eviction":               {nil, "it only names policies and reads their settings"},
	"internal/shared":                 {[]string{"internal/valuecodec"}, "it knows neither links nor files, nor what a setting means"},
	"internal/mesh/bus":               {[]string{"cache", "internal/mesh", "internal/valuecodec"}, "it carries messages and requests, and knows no client"},
	"internal/resp/outputlimit":       {nil, "the server and the reader of redis.conf share it"},
	"internal/mesh/gossip":            {[]string{"cache", "internal/mesh", "internal/shared"}, "it carries settings, and needs no other protocol"},
	"internal/mesh/survey":            {[]string{"cache", "internal/mesh", "internal/converge", "internal/sleep", "internal/valuecodec"}, "it only reads, and needs no other protocol"},
	"internal/gate":                   {nil, "a lock does not know what it guards"},
	"internal/slab":                   {nil, "memory does not know what it holds"},
	"internal/invariant":              {nil, "every package may check itself"},
	"internal/order/view":             {[]string{"cache", "internal/order/ballot"}, "the rules have no clock, lock, socket or file"},
	"internal/order/ballot":           {nil, "it agrees on bytes"},
	"internal/order/replica":          {[]string{"cache", "internal/changelog", "internal/order/view", "internal/valuecodec"}, "it is handed frames and a copy, and knows neither links nor regions"},
	"internal/order":                  {[]string{"internal/changelog", "internal/order/ballot", "internal/order/replica", "internal/order/view", "internal/gate", "cache", "internal/valuecodec"}, "it is handed peers and links, and knows no command"},
	"internal/order/commands":         {[]string{"internal/bulk", "internal/store/collection", "cache", "internal/order", "internal/commandcodec", "internal/valuecodec"}, "it is handed regions, and knows no link"},
	"internal/order/fork":             {[]string{"cache", "internal/jcs", "internal/rdb", "internal/rdb/export", "internal/store", "internal/store/collection", "internal/valuecodec", "internal/vfs"}, "it is handed images of regions, and knows no link"},
	"internal/rdb/export":             {[]string{"internal/jcs", "cache", "internal/rdb", "internal/store/collection"}, "a node writes a file without linking the commands"},
	"internal/order/redis":            {[]string{"internal/commandcodec", "cache", "internal/order", "internal/valuecodec", "internal/resp/command", "internal/resp/forward", "internal/resp/keyspace", "internal/resp/wire"}, "it runs commands in the order, and knows no connection"},
	"internal/order/transport":        {[]string{"internal/valuecodec", "internal/order/replica", "cache", "internal/changelog", "internal/mesh", "internal/order"}, "it alone knows both the order and the mesh"},
	"internal/commandcodec":           {[]string{"cache", "internal/changelog", "internal/valuecodec"}, "it encodes commands, and runs none"},
	"internal/health":                 {[]string{"internal/textfmt", "cache"}, "it reads the status of nodes, and knows no protocol"},
	"beacon":                          {[]string{"internal/host"}, "bytes on multicast, without knowing what they say"},
	"secret":                          {[]string{"cache", "internal/netconn", "internal/textenc"}, "keys and certificates must not know what they protect"},
	"internal/discovery":              {[]string{"cache", "beacon", "internal/jcs", "secret", "internal/sleep"}, "members are found without knowing what links will do"},
	"internal/resp":                   {[]string{"internal/archive/retention", "internal/archive", "internal/mesh/bus", "internal/resp/outputlimit", "internal/eviction", "internal/resp/acl", "internal/vfs", "internal/shared", "internal/bulk", "internal/resp/restore", "internal/migration", "internal/rdb", "internal/respclient", "internal/resp/backup", "internal/order", "internal/order/redis", "cache", "secret", "internal/exact", "internal/netconn", "internal/rawsock", "internal/sleep", "internal/resp/command", "internal/resp/eventloop", "internal/resp/forward", "internal/resp/keyspace", "internal/resp/script", "internal/resp/wire"}, "a connection reaches data only through commands and a session"},
	"internal/resp/command":           {[]string{"internal/textfmt", "internal/rdb", "internal/rdb/export", "cache", "internal/store/collection", "internal/geo", "internal/hll", "internal/jcs", "internal/resp/keyspace", "internal/resp/script", "internal/resp/wire"}, "a command knows its arguments, a session and a writer, and no region"},
	"internal/resp/keyspace":          {[]string{"internal/eviction", "internal/commandcodec", "internal/valuecodec", "internal/gate", "internal/order", "internal/slab", "cache", "fields", "internal/store/collection", "internal/jcs", "internal/region", "internal/store", "internal/resp/wire"}, "it chooses the path to the data, and knows no command"},
	"internal/resp/forward":           {[]string{"internal/resp/acl", "internal/store/collection", "cache", "internal/valuecodec", "internal/resp/command", "internal/resp/keyspace", "internal/resp/wire"}, "it is handed a route and a transaction, so that it serves any mode"},
	"internal/resp/acl":               {[]string{"internal/resp/command", "internal/resp/wire"}, "it decides on requests, and knows no connection"},
	"internal/resp/backup":            {[]string{"internal/vfs", "cache", "internal/rdb", "internal/resp/command", "internal/resp/keyspace"}, "it is handed images of regions, and knows no connection"},
	"internal/resp/restore":           {[]string{"internal/archive", "cache", "internal/bulk", "internal/rdb", "internal/resp/backup", "internal/resp/command", "internal/resp/keyspace", "internal/sleep"}, "it is handed a file and a node, and knows no connection"},
	"internal/bulk":                   {[]string{"cache", "internal/sleep"}, "holds and plans know neither regions nor links"},
	"internal/migration":              {[]string{"internal/rdb", "internal/respclient"}, "it is a client of both servers"},
	"internal/redisconf":              {[]string{"internal/archive/retention", "internal/resp/outputlimit", "cache", "internal/eviction", "internal/resp", "internal/resp/acl", "ccf", "internal/console", "internal/textenc", "internal/resp/command", "internal/resp/wire"}, "it says what a redis.conf means, and opens nothing"},
	"internal/rdb":                    {nil, "Redis's files exist without a cache"},
	"internal/respclient":             {nil, "a client knows no server"},
	"internal/importer":               {[]string{"internal/resp/wire", "internal/resp/restore", "cache", "internal/exact", "internal/rdb", "internal/respclient", "internal/resp/backup", "internal/resp/command", "internal/sleep"}, "it is a client of both servers, and has no node"},
	"test/transfer":                   {nil, "it has only tests"},
	"internal/resp/eventloop":         {[]string{"internal/rawsock"}, "it knows descriptors, and no protocol"},
	"internal/resp/script":            {[]string{"internal/resp/wire"}, "a script asks for commands and knows none"},
	"internal/resp/wire":              {nil, "a codec knows no command"},
	"web":                             {[]string{"internal/health", "cache", "secret", "internal/netconn", "internal/history"}, "a listener is handed Do, Status and an authenticator and knows nothing else"},
	"internal/doctor":                 {[]string{"internal/textfmt", "internal/health", "internal/host", "beacon", "ccf", "cache", "internal/sleep"}, "checks that need a protocol are lent to it by internal/cli/doctor"},
	"internal/console":                {[]string{"internal/textfmt", "ccf", "web"}, "it prints errors of files and of requests, and knows no command"},
	"internal/ccffiles":               {[]string{"ccf", "internal/console"}, "files are found without running or asking a service"},
	"internal/service":                {[]string{"internal/textfmt", "internal/persist", "internal/importer", "internal/eviction", "internal/vfs", "internal/resp/acl", "internal/sleep", "internal/service/databases", "internal/redisconf", "internal/invitation", "internal/resp/backup", "internal/host", "internal/rawsock", "internal/node", "internal/exact", "cache", "ccf", "fields", "internal/ccffiles", "internal/console", "internal/inspect", "internal/jcs", "internal/health", "internal/resp", "internal/resp/keyspace", "metrics", "secret", "web", "internal/store/collection", "internal/doctor"}, "a service runs without the command line that starts it"},
	"internal/cli":                    {[]string{"internal/textfmt", "internal/resp/restore", "internal/archive/recall", "internal/archive", "internal/host", "internal/vfs", "internal/redisconf", "internal/invitation", "internal/importer", "internal/rdb", "internal/respclient", "internal/resp/backup", "cache", "ccf", "internal/ccffiles", "internal/cli/bench", "internal/cli/demo", "internal/cli/doctor", "internal/cli/preflight", "internal/store/collection", "internal/console", "internal/inspect", "internal/jcs", "internal/health", "internal/service", "internal/textenc", "secret", "web", "internal/history"}, "a command asks a running service by its socket; it has no node of its own"},
	"internal/cli/bench":              {[]string{"cache", "internal/cli/loopback", "internal/console", "internal/inspect", "internal/plot", "web"}, "it measures services from outside, as clients see them"},
	"internal/cli/demo":               {[]string{"internal/health", "cache", "internal/cli/loopback", "internal/console", "internal/inspect", "internal/respclient", "internal/sleep", "web"}, "it shows only what users could do and see themselves"},
	"internal/cli/doctor":             {[]string{"internal/vfs", "internal/textfmt", "beacon", "cache", "ccf", "internal/ccffiles", "internal/cli/preflight", "internal/console", "internal/discovery", "internal/doctor", "internal/host", "internal/inspect", "internal/jcs", "internal/health", "secret", "web", "internal/history"}, "it lends internal/doctor the checks that need files, running services or a protocol"},
	"internal/cli/preflight":          {[]string{"internal/redisconf", "cache", "ccf", "internal/ccffiles", "internal/console", "internal/inspect", "internal/service", "secret", "web"}, "it takes the steps of a start, is handed the parser of flags, and prints nothing"},
	"internal/cli/loopback":           {[]string{"cache", "ccf/stock", "internal/console", "internal/inspect", "internal/invitation", "internal/sleep", "secret", "web"}, "it runs the program as processes"},
	"internal/inspect":                {[]string{"internal/textfmt", "cache", "ccf", "internal/console", "internal/health", "web"}, "it knows running services by their sockets alone, and neither their nodes nor the commands that print its reports"},
	"test/clients":                    {nil, "it has only tests"},
	"test/drivers":                    {nil, "it has only tests"},
	"test/acceptance":                 {nil, "it sees the program from outside"},
	"test/dashboard":                  {nil, "it has only tests"},
	"test/exact":                      {nil, "it has only tests"},
	"test/house":                      {nil, "it has only tests"},
	"test/doctor":                     {nil, "it has only tests"},
	"test/interop":                    {nil, "it has only tests"},
	"test/interop/jdk":                {nil, "it only starts Java and Maven for tests"},
	"test/valkey":                     {nil, "it has only tests"},
	"lateraltest":                     {[]string{"cache", "ccf", "internal/testutil/memnet", "internal/testutil/memfs", "internal/vfs"}, "it runs whole nodes and looks at them as their users do"},
	"httpsession":                     {[]string{"cache", "fields"}, "it is one more program that embeds a node"},
	"scsstore":                        {[]string{"cache"}, "it is one more program that embeds a node"},
	"test/api":                        {[]string{"", "cache", "ccf", "fields", "httpsession", "lateraltest", "metrics", "scsstore", "secret", "web"}, "it looks at what programs use"},
	"packaging":                       {nil, "it builds the program, and is no part of it"},
	"internal/testutil/lab":           {nil, "test hosts run any program"},
	"internal/testutil/sim":           {[]string{"internal/region", "internal/testutil/respconn", "cache", "ccf", "beacon", "fields", "internal/testutil/memnet", "internal/testutil/memfs", "internal/vfs", "internal/persist", "internal/store/collection", "internal/node", "internal/order", "internal/resp", "internal/resp/keyspace", "internal/invitation", "internal/discovery", "internal/health", "internal/order/view"}, "it judges whole nodes by what their users see"},
	"internal/testutil/program":       {[]string{"internal/testutil/lab"}, "it is handed the program's main function"},
	"internal/service/databases":      {[]string{"cache", "ccf", "internal/exact", "internal/node", "internal/resp", "internal/resp/backup", "internal/resp/keyspace"}, "it knows no flag, listener or metric"},
	"internal/testutil/cluster":       {[]string{"beacon", "ccf", "internal/invitation", "internal/node", "internal/resp", "internal/resp/keyspace", "internal/service/databases", "internal/testutil/memfs", "internal/testutil/memnet", "internal/testutil/respconn", "internal/vfs"}, "it assembles hosts as the service does, without linking HTTP and metrics"},
	"internal/testutil/respconn":      {nil, "the client of the tests shares no code with the server"},
	"internal/testutil/hostile":       {nil, "an attack is bytes"},
	"internal/testutil/memnet":        {[]string{"beacon", "internal/host"}, "a twin of the network edges and nothing more"},
	"internal/history":                {[]string{"internal/textfmt", "internal/health", "cache", "internal/sleep"}, "it is handed counters and links, and knows neither the node nor HTTP"},
	"internal/borrow":                 {nil, "every package may import it"},
	"internal/coherence":              {nil, "every package may import it"},
	"internal/testutil/mutant":        {[]string{"internal/testutil/lab"}, "it builds and runs the tests of other packages"},
	"internal/testutil/release":       {[]string{"internal/testutil/lab"}, "released builds come from git, not from today's source"},
	"internal/testutil/ordertest":     {[]string{"internal/changelog", "internal/order"}, "it is an order without a node"},
	"internal/testutil/auxtest":       {[]string{"cache"}, "it tests tiers by their interface"},
	"internal/testutil/resptest":      {[]string{"internal/testutil/respconn", "", "cache", "ccf", "internal/node", "internal/resp/command", "internal/resp/keyspace", "internal/resp/wire", "internal/testutil/memnet"}, "it runs commands without a connection"},
	"internal/testutil/redistest":     {[]string{"internal/testutil/lab"}, "it only starts redis-server"},
	"internal/host/hosttest":          {[]string{"internal/testutil/lab"}, "it only makes namespaces"},
	"test/released":                   {nil, "it has only tests"},
	"internal/plot":                   {nil, "a picture is numbers and words"},

	"internal/testutil/cluster/process": {[]string{"internal/testutil/program", "cache", "internal/testutil/lab", "internal/testutil/respconn", "web"}, "it sees the program from outside"},
	"internal/testutil/program/lateral": {[]string{"internal/cli", "internal/testutil/program"}, "it is the program with another clock"},
}

// universal lists the packages that every package may import.
var universal = []string{"internal/borrow", "internal/coherence", "internal/invariant"}

// never lists imports that shipped code of any package must not have.
var never = map[string]string{
	"testing/...":                   "test code must not ship",
	"lateral/internal/testutil/...": "test code must not ship",
	"math/rand":                     "math/rand/v2 needs no seeding and is faster",
	"log":                           "log/slog carries fields",
	"encoding/gob":                  "nothing from the network is ever instantiated",
	"golang.org/x/exp/...":          "what is not promised to stay is not built upon",
}

// excepted are imports that a package needs all the same.
var excepted = map[[2]string]string{
	{"scsstore", "encoding/gob"}: "scs encodes sessions by gob, in random order, and decodes what the store returns",
}

// socketless lists the packages that are tested without a socket, and must not need one.
var socketless = []string{"internal/resp/command", "internal/resp/keyspace", "internal/resp/forward"}

// daemon lists what the service of the program has and the library must not:
// a program that embeds a node has a registry of its own.
var daemon = map[string]string{
	"lateral/metrics":                     "the library offers Status; only the program has a registry",
	"github.com/prometheus/client_golang": "the library offers Status; only the program has a registry",
}

type pkg struct {
	ImportPath string
	Dir        string
	Imports    []string
}

var listing = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "list", "-json=ImportPath,Dir,Imports", "./...").Output()
})

func packages(t *testing.T) []pkg {
	out, err := listing()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var all []pkg
	for d := json.NewDecoder(strings.NewReader(string(out))); d.More(); {
		var p pkg
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}

// dir is the directory of a package in the module; "" for the root.
func (p pkg) dir() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, "lateral"), "/")
}

// within reports whether a path is one of the roots, or below one.
func within(path string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return path == root || strings.HasPrefix(path, root+"/") })
}

// TestDirection keeps the direction of imports: each package may be read, and
// tested, without those above it.
func TestDirection(t *testing.T) {
	inRoot(t)
	for _, p := range packages(t) {
		dir := p.dir()
		if dir == "" || within(dir, "cmd", "benchmarks", "examples") {
			continue
		}
		rule, ruled := importRules[dir]
		if !ruled {
			t.Errorf("package %s has no rule: say in test/house/house_test.go what it may import, and why no more", dir)
			continue
		}
		for _, imp := range p.Imports {
			if within(imp, "net", "syscall", "golang.org/x/sys") && slices.Contains(socketless, dir) {
				t.Errorf("%s imports %s, but must work without a socket", dir, imp)
			}
			other, own := strings.CutPrefix(imp, "lateral/")
			if own && !slices.Contains(universal, other) && !slices.Contains(rule.may, other) {
				t.Errorf("%s imports %s, but may import only %v of this module: %s", dir, other, rule.may, rule.why)
			}
		}
	}
}

// TestForbiddenImports applies never to all code that ends up in a user's program.
func TestForbiddenImports(t *testing.T) {
	inRoot(t)
	for _, p := range packages(t) {
		if within(p.dir(), "benchmarks", "examples", "test", "lateraltest", "internal/testutil", "internal/host/hosttest") {
			continue
		}
		for _, imp := range p.Imports {
			if excepted[[2]string{p.dir(), imp}] != "" {
				continue
			}
			for name, why := range never {
				tree, isTree := strings.CutSuffix(name, "/...")
				if imp == name || (isTree && within(imp, tree)) {
					t.Errorf("%s imports %s: %s", p.ImportPath, imp, why)
				}
			}
		}
	}
}

// TestDaemonOnly keeps what is the program's out of the library.
func TestDaemonOnly(t *testing.T) {
	inRoot(t)
	for _, p := range packages(t) {
		if p.ImportPath == "lateral/metrics" || p.ImportPath == "lateral/internal/service" || strings.HasPrefix(p.ImportPath, "lateral/cmd/") {
			continue
		}
		for _, imp := range p.Imports {
			for never, why := range daemon {
				if imp == never || strings.HasPrefix(imp, never+"/") {
					t.Errorf("%s imports %s: %s", p.ImportPath, imp, why)
				}
			}
		}
	}
}

var (
	parsed    sync.Map // by path
	positions = token.NewFileSet()
)

// sources offers every Go file of the module.
func sources(t *testing.T, visit func(path string, f *ast.File, fset *token.FileSet)) {
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() && strings.HasPrefix(d.Name(), ".") && path != "." {
			if d != nil && d.IsDir() {
				return filepath.SkipDir
			}
			return err
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") {
			return nil
		}
		f, ok := parsed.Load(path)
		if !ok {
			if f, err = parser.ParseFile(positions, path, nil, parser.ParseComments|parser.SkipObjectResolution); err != nil {
				return err
			}
			parsed.Store(path, f)
		}
		visit(path, f.(*ast.File), positions)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestSourceFiles keeps what a newcomer relies on: every file carries its licence in
// one line, files are short enough to be read, functions fit a screen or two, and
// nothing runs because a package was imported.
func TestSourceFiles(t *testing.T) {
	inRoot(t)
	sources(t, func(path string, f *ast.File, fset *token.FileSet) {
		if len(f.Comments) == 0 || !strings.Contains(f.Comments[0].Text(), "SPDX-License-Identifier: Apache-2.0") &&
			!strings.Contains(f.Comments[0].List[0].Text, "SPDX-License-Identifier: Apache-2.0") {
			t.Errorf("%s: the first comment is not the SPDX line", path)
		}
		if n := fset.Position(f.End()).Line; n > 700 {
			t.Errorf("%s: %d lines; the limit is 700, the aim 400", path, n)
		}
		if strings.HasSuffix(path, "_test.go") {
			return
		}
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if fn.Recv == nil && fn.Name.Name == "init" {
				t.Errorf("%s: init runs in every program that imports the package: do it where it is needed", path)
			}
			if n := fset.Position(fn.End()).Line - fset.Position(fn.Pos()).Line; n > 90 {
				t.Errorf("%s: %s has %d lines; a function fits a screen", path, fn.Name.Name, n)
			}
		}
	})
}

// TestPackageComments requires a comment for each package.
func TestPackageComments(t *testing.T) {
	inRoot(t)
	documented := map[string]bool{}
	sources(t, func(path string, f *ast.File, _ *token.FileSet) {
		dir := filepath.Dir(path)
		if !strings.HasSuffix(path, "_test.go") {
			documented[dir] = documented[dir] || f.Doc != nil
		}
	})
	for dir, ok := range documented {
		if !ok {
			t.Errorf("%s: no package comment", dir)
		}
	}
}

// TestSwitches keeps the environment variables of tests few and documented. What concerns
// one package is a flag of its tests.
func TestSwitches(t *testing.T) {
	inRoot(t)
	guide, err := os.ReadFile("CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	variable := regexp.MustCompile(`LATERAL_[A-Z_]+`)
	ofProduct := []string{"LATERAL_RUNTIME_DIR", "LATERAL_FLAGS", "LATERAL_STAGE", "LATERAL_ARCH", "LATERAL_VERSION",
		"LATERAL_JOIN", "LATERAL_BIND", "LATERAL_REQUIREPASS"}
	known := slices.Concat(ofProduct, variable.FindAllString(string(guide), -1), []string{lab.Child})
	sources(t, func(path string, f *ast.File, _ *token.FileSet) {
		isTest := strings.HasSuffix(path, "_test.go") || within(filepath.ToSlash(path), "internal/testutil", "test")
		if !isTest {
			return
		}
		for node := range ast.Preorder(f) {
			literal, ok := node.(*ast.BasicLit)
			if !ok {
				continue
			}
			for _, name := range variable.FindAllString(literal.Value, -1) {
				if !slices.Contains(known, name) {
					t.Errorf("%s: %s is no switch that CONTRIBUTING.md lists; use one of those, or a flag", path, name)
				}
			}
		}
	})
}
