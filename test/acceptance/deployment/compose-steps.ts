/** Shell scripts that follow the manual's Docker Compose steps in a checkout. The test asserts every line that they `say`. */

import { CLIENT_FUNCTION } from '../../doctor-rule/shell.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { RELEASES } from '../../releases.ts';

const [start] = documentedCommands('start/compose.md', 'Starting');
const [connect] = documentedCommands('start/compose.md', 'Connecting');
const [ownExporter] = documentedCommands('guides/prometheus.md', 'Scrape your own machine');
const [prometheusToken] = documentedCommands('guides/prometheus.md', 'Connect your own Prometheus');
const section = (title: string) => documentedCommands('start/tokens-and-tls.md', title);
const [tokens] = section('Ready-made tokens');
const [https] = section('HTTPS');
const [names, publish, registerExporter, scrape = ''] = section('Other machines');
const [backUp] = documentedCommands('operate/backups.md', 'Take a backup');
const [restore] = documentedCommands('operate/backups.md', 'Restore a backup');
const [ownCertificate, redis, restartAndDown = ''] = documentedCommands(
  'reference/deployment.md',
  'Docker Compose',
);
const [restart, down = ''] = restartAndDown.split('\n');
const [upgrade] = documentedCommands('operate/upgrading.md', 'Docker Compose');
/** The gateway as a service, for which docker/prometheus.yml has a job. */
const register = `curl -f -X PUT http://127.0.0.1:8500/v1/agent/service/register -d '{
  "ID": "front-1", "Name": "front", "Tags": ["metrics"], "Address": "gateway", "Port": 8500,
  "Check": {"HTTP": "http://gateway:8500/v1/status/leader", "Interval": "2s"}}'`;

const [readmeUp] = documentedCommands('../README.md', 'Three ways to run it');
const [lookUp, deregister, benchmark] = documentedCommands('../README.md', 'Register and discover services');

export { down as DOWN, scrape as OTHER_PROMETHEUS };

/** $OTHER names the other machine's network namespace, and ../other is its directory. */
export const FUNCTIONS = `
exec 3>&1 >&2
trap '[ $? = 0 ] || docker compose --profile "*" logs --tail 10' EXIT
say() { echo "$*" >&3; }
await() { for _ in $(seq 240); do eval "$1" && return; sleep 0.5; done; echo "timed out: $1"; docker compose ps -a; exit 1; }
proconsul() { docker compose exec -T server1 proconsul "$@"; }
${CLIENT_FUNCTION}
await_client() { request=$1; await 'client "$request"'; }
curl() { command curl -sS -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" "$@"; }
members() { docker inspect -f '{{.Id}} {{.State.StartedAt}}' $(docker compose ps -q server1 server2 server3 client1 client2 gateway) | sort; }
endpoints() { docker network inspect -f '{{len .Containers}}' pool; }
service() { dig +short @127.0.0.1 -p 8600 front.service.consul SRV | cut -d ' ' -f 3; }
other() (cd ../other && ip netns exec "$OTHER" "$@")
holds() { curl -G --data-urlencode "query=$1" http://127.0.0.1:9090/api/v1/query | grep -q value; }
# Waits until that many targets have been scraped from now on.
await_targets() { await "holds 'count(up == 1 and timestamp(up) > $(date +%s)) == $1'"; }
# as TOKEN PATH [FLAG...]: a request from the other machine.
as() { token=$1 path=$2; shift 2; other curl -sS --cacert ca.pem -H "X-Consul-Token: $(cat $token.token)" "https://192.0.2.1:8500/$path" "$@"; }
statuses() { token=$1; shift; for each; do as $token $each -o /dev/null -w '%{http_code}%header{x-consul-results-filtered-by-acls}\\n'; done | paste -sd' '; }
sign_in() { export CONSUL_HTTP_TOKEN=$(docker compose exec -T server1 cat /consul/cluster/management.token); }
destroy() { docker compose --profile '*' kill; ${down} -v; }
`;

/**
 * The README's requests are written for `npm start`, so they get their token from the `curl` function. The guide's request runs
 * without it, because it would supply a token that the guide had forgotten.
 */
const README_STEPS = `(
cd ..
${readmeUp}
members >members.before
${connect}
{ ${lookUp}${deregister} } >readme.out
say "README printed:" "$(paste -sd' ' readme.out)"
unset -f curl
${ownExporter}
docker compose --profile prometheus up -d --wait
{ ${benchmark} } >benchmark.out
say "benchmark rows of the gateway: $(grep -c '^[a-z-]* *gateway ' benchmark.out)"
say "README left: $(curl -sS -H "$AUTH" $API/catalog/services)"
await 'curl -s -H "$AUTH" "$API/health/service/node?passing" | grep -q node-1'
await 'curl -s "http://127.0.0.1:9090/api/v1/query?query=node_load1" | grep -q host.docker.internal:9100'
await 'curl -s "http://127.0.0.1:9090/api/v1/query?query=up==1" | grep -q host.docker.internal:9100'
)`;

/** Follows the advice for the checkout's private files. */
export const UNREADABLE_STEPS = `
docker compose run --rm --no-deps -T monitoring-token </dev/null 2>../advice || say "status $?"
advice=$(grep -o 'chmod .*' ../advice)
say "$advice"
$advice
`;

export const BAD_PROMETHEUS_STEPS = `
docker compose stop prometheus
cp monitoring/alerts.yml ../alerts.yml
echo 'mistake: true' >>monitoring/alerts.yml
docker compose up -d --wait --no-build 2>../up.out || say "$(tail -1 ../up.out)"
cat ../alerts.yml >monitoring/alerts.yml
`;

export const FIRST_STEPS = `
${README_STEPS}
say "token hints: $(docker compose logs --tail 3 init | grep -c 'export CONSUL_HTTP_TOKEN')"
# A user works in the checkout.
for file in README.md CHANGELOG.md monitoring/alerts.yml shared/instances/local-checks.test.ts; do echo >>$file; done
cp .env.example .env
${start}
sign_in
say "users: $(docker compose exec -T client1 id -u) $(docker compose exec -T gateway id -u)"
${register}
say "containers kept: $(members | comm -12 - ../members.before | wc -l)"
await_client '[ -n "$(service)" ]'
say "by DNS: port $(service)"
API=http://127.0.0.1:8500/v1
refusal() { curl -X PUT -d "$2" $API/agent/$1/register | grep -oE 'a port without an address|a check of localhost' | paste -sd,; }
LOCAL='"HTTP": "http://127.0.0.1:9100/metrics", "Interval": "1s"'
say "without an address: $(refusal service '{"Name": "typo", "Address": "", "Port": 9100}')"
say "on loopback: $(refusal service '{"Name": "typo", "Address": "127.0.0.1", "Check": {'"$LOCAL"'}}')"
say "in a later check: $(refusal check '{"Name": "more", "ServiceID": "front-1", '"$LOCAL"'}')"
say "checks of localhost: $(proconsul doctor | grep -c localhost)"
await 'docker compose exec -T server2 ls /consul/backups | grep -q snap$'
for name in server2 client1 gateway; do say "$name sees:" $(docker compose exec -T $name ls -A /consul/cluster); done
# Five agents, the gateway, service health, this machine's exporter and front.
await 'holds "sum(up) == 9 and min(up) == 1"'
await 'holds service:proconsul_instances:healthy'
say "cluster alerts: $(curl http://127.0.0.1:9090/api/v1/rules | grep -c ProconsulNoSpareServer)"
curl -f -X PUT $API/agent/service/deregister/front-1
await '[ -z "$(service)" ]'
`;

export const PUBLISH_STEPS = `
${prometheusToken}
${tokens}
say "token modes:" $(stat -c %a prometheus.token exporters.token viewer.token)
say "by default: $(other curl -s http://192.0.2.1:8500/ready || echo refused)"
${publish}
say "published: $(other curl -sS http://192.0.2.1:8500/ready), warnings: $(docker compose logs init | grep -c Warning)"
${https}
${names}
say "containers kept: $(members | comm -12 - ../members.before | wc -l)"
cp ca.pem *.token ../other
other sh -e <<'END'
${registerExporter}
END
await_client 'as exporters "v1/health/service/node?passing" | grep -q node-2'
as exporters v1/agent/service/node-2 -f -X PATCH -d '{"Meta": {"rack": "r1"}}'
as exporters v1/agent/service/deregister/node-1 -f -X PUT
proconsul kv put saved yes
say "exporters: $(statuses exporters v1/agent/services v1/kv/saved)"
say "prometheus: $(statuses prometheus v1/prometheus/sd v1/prometheus/health metrics v1/agent/metrics v1/kv/saved)"
say "viewer: $(statuses viewer v1/internal/ui/services v1/internal/ui/nodes v1/internal/proconsul/definitions v1/kv/saved v1/session/list v1/operator/load v1/operator/raft/configuration v1/agent/self v1/operator/keyring v1/acl/tokens)"
`;

export const RESTORE_STEPS = `
await 'other curl -s "http://127.0.0.1:9090/api/v1/query?query=node_load1" | grep -q 192.0.2.2:9100'
await 'holds "node_load1{rack=\\"r1\\"}"'
${backUp}
say "volumes: $(docker volume ls -q | wc -l)"
destroy
{ ${restore} } >../restore.out 2>&1 || { cat ../restore.out; exit 1; }
say "$(grep -E '^(Restored|Warning)' ../restore.out)"
certify() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "$@"; }
certify -subj /CN=root -keyout ../root.key -out ../other/ca.pem
certify -subj /CN=leaf -keyout privkey.pem -out fullchain.pem -CA ../other/ca.pem -CAkey ../root.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:192.0.2.1
${ownCertificate}
await_client '[ "$(other dig +short @192.0.2.1 -p 8600 node.service.consul)" = 192.0.2.2 ]'
say "with an old token: $(as viewer v1/kv/saved?raw)"
as exporters v1/agent/service/node-2 -f -X PATCH -d '{"Meta": {"rack": "r2"}}'
await_targets 8
await 'holds "node_load1{rack=\\"r2\\"}"'
await 'other curl -s http://127.0.0.1:9090/api/v1/targets | grep -q "rack.:.r2"'
say "untracked:" $(git ls-files --others --exclude-standard)
`;

/** Runs after the other machine's exporter has stopped. An edited policy then keeps a restore from carrying a token. */
export const FAULT_STEPS = `
await 'as viewer v1/health/state/critical | grep -q node-2'
secret=$(docker compose exec -T gateway sed -n 's/^GATEWAY_TOKEN=//p' /consul/cluster/gateway/gateway.env)
proconsul acl policy update -name gateways -rules 'node_prefix "" { policy = "read" }'
proconsul snapshot restore -http-addr=https://client1:8501 -tls-server-name=localhost - <backup.snap 2>../restore.out
step=$(grep -o 'proconsul acl token create [^"]*' ../restore.out)
say "$step"
await 'as viewer ready | grep -q GATEWAY_TOKEN'
say "Overview: $(as viewer v1/internal/proconsul/conditions | grep -o '"token-rejected"')"
$(echo "$step" | sed "s/SECRET/$secret/")
await 'as viewer ready -f'
`;

export const OPEN_STEPS = `
destroy
say "left by down: $(docker ps -aq | wc -l) containers, $(endpoints) endpoints"
printf 'PROCONSUL_ACLS=false\\nPROCONSUL_HTTPS_NAMES=\\n' >>.env
${redis}
say "warnings: $(docker compose logs --tail 5 init | grep -c 'Warning: PROCONSUL_BIND')"
${register}
await_client '[ -n "$(service)" ]'
say "open, without a token: $(curl -X PUT -d yes http://127.0.0.1:8500/v1/kv/open)"
${restart}
await 'curl "http://127.0.0.1:9090/api/v1/targets?state=active" | grep -q walk-through.,.scrapeUrl'
await 'docker compose exec -T redis redis-cli client list | grep -qv addr=127.0.0.1'
await '[ $(docker ps -q --filter health=healthy | wc -l) = 7 ]'
await '[ -z "$(docker ps -q --filter name=monitoring-token)" ]'
say "restarts after failures:" $(docker inspect -f '{{.RestartCount}}' $(docker ps -q))
say "endpoints: $(endpoints)"
`;

export const LEAVE_STEPS = `
state() { docker inspect -f '{{.State.Status}} {{.RestartCount}}' proconsul-$1-1; }
pid=$(docker inspect -f '{{.State.Pid}}' proconsul-client1-1)
[ $pid -gt 1 ]
kill -KILL $pid
await '[ "$(state client1)" = "running 1" ]'
await '[ $(proconsul operator raft list-peers | grep -c true) = 3 ]'
# The command shares the agent's container, so the agent's exit can kill it.
docker compose exec -T server3 proconsul leave || [ $? = 137 ]
await '[ "$(state server3)" != "running 0" ]'
say "$(state server3)"
`;

export const UPGRADE_STEPS = `
destroy
git branch --force next
git checkout --force -B installed ${RELEASES['0.8.0']}
# That release cannot be built from a private checkout.
chmod -R a+rX .
git branch --set-upstream-to next
printf 'COMPOSE_PROFILES=prometheus\\nGATEWAY_PROCESSES=2\\n' >.env
docker compose up -d --wait
sign_in
${register}
await_targets 8
before=$(($(date +%s) + 1))
members >../members.before
${upgrade}
say "containers kept: $(members | comm -12 - ../members.before | wc -l)"
await_client '[ "$(service)" = 8500 ]'
await_targets 8
say "earlier samples: $(holds "sum(up @ $before) == 8" && echo kept)"
destroy
mv before.snap backup.snap
${restore}
await_client '[ "$(service)" = 8500 ]'
say "restored, with the old token: $(curl http://127.0.0.1:8500/v1/catalog/services | grep -o front)"
`;

export const UNDO_STEPS = `
sign_in
since=$(date -u +%FT%TZ)
${process.execPath} ${import.meta.dirname}/bulk-mistake.ts

docker compose kill client1
docker compose kill $(proconsul operator raft list-peers | awk '$4 == "leader" { print $1 }')
say "written without the leader: $(curl -X PUT -d yes http://127.0.0.1:8500/v1/kv/kept)"
await_client '[ "$(service)" = 8500 ]'
${down}
docker compose up -d --wait
await_targets 8
say "kept: $(curl 'http://127.0.0.1:8500/v1/kv/?keys')"
targets() { curl 'http://127.0.0.1:9090/api/v1/targets?state=active' | grep -o '"scrapeUrl":"http://127.0.0.9:' | wc -l; }
say "targets after the mistake: $(targets)"
say "$(proconsul undo -since=$since -yes | tail -1)"
await '[ $(targets) = 1000 ]'
say "keys: $(proconsul kv get -recurse | grep -c ':value$'), checks: $(curl http://127.0.0.1:8500/v1/health/checks/hosts | grep -o '"tcp"' | wc -l), later write: $(proconsul kv get kept)"
`;
