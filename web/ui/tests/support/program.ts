// Builds PE files that have headers but no code.

interface Program {
  /** The library of the only import, which determines the imphash. */
  library: string;
  pdbPath: string;
  /** Text to store in UTF-16. */
  text: string;
}

export function program({ library, pdbPath, text }: Program): Buffer {
  const headers = { 0x3c: 0x80, 0x84: 0x1014c, 0x94: 0x10200e0, 0x98: 0x10b, 0xb8: 0x200, 0xbc: 0x200, 0xf4: 16 };
  const section = { 0x180: 0x600, 0x184: 0x200, 0x188: 0x600, 0x18c: 0x200 };
  const imports = { 0x100: 0x200, 0x104: 40, 0x200: 0x230, 0x20c: 0x240, 0x210: 0x230, 0x230: 0x80000007 };
  const debug = { 0x128: 0x280, 0x12c: 28, 0x28c: 2, 0x290: 25 + pdbPath.length, 0x294: 0x2a0, 0x298: 0x2a0 };
  const file = Buffer.alloc(2048);
  for (const [offset, value] of Object.entries({ ...headers, ...section, ...imports, ...debug })) {
    file.writeUInt32LE(value, Number(offset));
  }
  for (const [offset, value] of Object.entries({
    0: "MZ",
    0x80: "PE",
    0x240: library,
    0x2a0: "RSDS",
    0x2b8: pdbPath,
  })) {
    file.write(value, Number(offset));
  }
  file.write(text, 0x600, "utf16le");
  return file;
}
