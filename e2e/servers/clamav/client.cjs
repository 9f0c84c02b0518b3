// Scans files with npm's clamscan, in 4 ways. See client.sh.

const assert = require("node:assert");
const fs = require("node:fs");
const NodeClam = require("clamscan");

const [socket, clamdscan, configFile, ...files] = process.argv.slice(2);
const address = socket.startsWith("/") ? { socket } : { host: "127.0.0.1", port: Number(socket) };

const connect = (settings) => new NodeClam().init({ clamscan: { active: false }, clamdscan: settings });

async function describe(scan) {
  try {
    const { isInfected, viruses } = await scan;
    if (isInfected) return `found ${viruses}`;
    return isInfected === false ? "clean" : "error";
  } catch (error) {
    console.error(error);
    return "error";
  }
}

async function main() {
  const direct = { ...address, localFallback: false, path: null };
  const parallel = await connect(direct);
  const serial = await connect({ ...direct, multiscan: false });
  // Without an address, the library runs clamdscan.
  const program = await connect({ path: clamdscan, configFile });
  assert.match(await parallel.getVersion(), /^ClamAV /);
  for (const file of files) {
    for (const client of [parallel, serial, program]) console.log(await describe(client.isInfected(file)));
    console.log(await describe(parallel.scanStream(fs.createReadStream(file))));
  }
}

// The library leaves sockets open.
main().then(() => process.exit());
