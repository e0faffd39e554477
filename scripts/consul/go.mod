// Builds a real Consul for the tests: the last version under the Mozilla Public License.
module leasehold/consul

go 1.20

// tools/lock-testkit/src/consul/program.rs names this version too.
require github.com/hashicorp/consul v1.14.11

// It finds other servers by the programs of ten clouds, which take most of the time to build. The tests name them.
replace github.com/hashicorp/go-discover => ./discover
