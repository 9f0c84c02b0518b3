// Sends a file that the user chose or dropped as the body of a request.

/** Returns the options for a route that takes a file and its name. */
export function fileRequest(tenant: string, file: File) {
  return {
    params: { path: { tenant }, query: { name: file.name } },
    headers: { "Content-Type": "application/octet-stream" },
    // OpenAPI describes a binary body as a string. The serializer substitutes the file, which the browser streams.
    body: "",
    bodySerializer: () => file,
  };
}
