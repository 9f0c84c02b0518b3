/** Returns the nonce that the Content Security Policy requires on `<style>` elements. */
export function cspNonce(): string {
  return document.querySelector<HTMLMetaElement>('meta[name="csp-nonce"]')?.content ?? "";
}
