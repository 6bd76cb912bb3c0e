// What the ways are called in which a day is kept.

export const KINDS = { whole: 'Whole', thinned: 'Thinned', bucket: 'Whole in the bucket', thinned_in_bucket: 'Thinned in the bucket' };
