// Reads the attributes and labels in responses of the Tempo API. Pure.

/** @typedef {import('./types.js').TempoAttribute} TempoAttribute */

/** A value has a single property, which is named after its type. @param {TempoAttribute} attribute */
export function attributeText({ value }) {
  const [content = ''] = Object.values(value ?? {});
  return typeof content === 'object' ? JSON.stringify(content) : String(content);
}

/** `status = error, kind = client`. @param {TempoAttribute[]} [attributes] */
export const describeAttributes = (attributes = []) => attributes.map((item) => `${item.key} = ${attributeText(item)}`).join(', ');

/** The values by key. @param {import('./types.js').TempoAttribute[]} [attributes] */
export const attributeColumns = (attributes = []) =>
  Object.fromEntries(attributes.map((attribute) => [attribute.key, attributeText(attribute)]));
